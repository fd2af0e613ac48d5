//! The planted faults of the NTP client. Each one breaks a rule of `clock/tests/ntp/rules`.

synod_plant::faults! {
    /// Accepts answers that do not answer a question of ours.
    AnyOrigin = "any-origin" breaks "only an answer to our question counts"
        edit("ntp::association::answer", "it.cookie == packet.origin", "true");

    /// Accepts an answer a second time.
    Replay = "replay" breaks "an answer counts once"
        edit("ntp::association::answer",
            "self.pending = None; self.last_transmit = Some(packet.transmit);",
            "self.last_transmit = Some(packet.transmit);");

    /// Closes the question when an answer is rejected.
    UseUp = "use-up" breaks "a rejected answer does not close the question"
        edit("ntp::association::answer", "check_server(&packet)?;", "self.pending = None; check_server(&packet)?;");

    /// Obeys a kiss-o'-death packet whose sender did not see our question.
    AnyKiss = "any-kiss" breaks "a forged kiss is ignored"
        edit("ntp::association::answer", "asked.is_some()", "true");

    /// Keeps asking a server that told us to stop.
    AskOn = "ask-on" breaks "a server that refuses us is not asked again"
        edit("ntp::association::next_question_at", "self.farewell.is_none()", "true");

    /// Keeps the pace when a server tells us to ask less.
    SamePace = "same-pace" breaks "RATE halves the pace"
        edit("ntp::association::answer",
            "self.kissed(packet.reference_id.kiss())",
            "match packet.reference_id.kiss() {
                Kiss::Rate => Rejection::Kiss(Kiss::Rate),
                other => self.kissed(other),
            }");

    /// Asks more often when told to ask less, if the interval was very long.
    Hasten = "hasten" breaks "RATE never shortens the interval"
        edit("ntp::association::kissed", "slower.max(self.interval)", "slower");

    /// Accepts the answer of a server whose clock was never set.
    Unsynchronised = "unsynchronised" breaks "an unsynchronised server is rejected"
        edit("ntp::association::check_server",
            "packet.leap == Leap::Unsynchronised || packet.stratum == 0 || packet.stratum >= 16",
            "false");

    /// Uses the newest sample instead of the one with the least delay.
    NewestSample = "newest-sample" breaks "the sample with the least delay is used"
        edit("ntp::filter::estimate_at_rate", "sorted.first().copied()", "self.samples.first()");

    /// Does not let a sample's dispersion grow with its age.
    Ageless = "ageless" breaks "dispersion grows with age"
        edit("ntp::filter::estimate_at_rate", "now.nanos_since(sample.at)", "0");

    /// Relies on RFC 5905's dispersion alone, which counts only half of a sample's age.
    HalfAged = "half-aged" breaks "the distance counts a sample's full age"
        edit("ntp::filter::estimate_at_rate", "now.nanos_since(best.at)", "0");

    /// Averages all servers, including those that lie.
    Mean = "mean" breaks "a liar among four servers is found"
        edit("ntp::select::select",
            "intersect(&fit)?",
            "(fit.iter().map(Candidate::low_ns).min()?, fit.iter().map(Candidate::high_ns).max()?)");

    /// Uses the overlap of most claims as the bound.
    SmallestOverlap = "smallest-overlap" breaks "a liar cannot narrow the bound"
        edit("ntp::select::select", "shared(&fit, majority.saturating_sub(absent).max(1))?", "overlap");

    /// Ignores servers that have not answered yet when it counts a majority.
    AbsentAgree = "absent-agree" breaks "silent servers count as servers"
        edit("ntp::select::select", "candidates.len() - fit.len()", "0");

    /// Steps the clock as soon as a large offset is measured.
    StepAtOnce = "step-at-once" breaks "a large offset is stepped after 900 s"
        edit("ntp::discipline::correct", "self.state == State::Right", "false");

    /// Never steps the clock.
    NeverStep = "never-step" breaks "a large offset is stepped after 900 s"
        edit("ntp::discipline::believes",
            "at.nanos_since(right_at) >= nanos_of(self.options.stepout)",
            "false");

    /// Applies offsets of any size.
    NoPanic = "no-panic" breaks "an offset over 1000 s is refused"
        edit("ntp::discipline::panics", "over && !may", "false");

    /// Slews at any speed.
    FastSlew = "fast-slew" breaks "a slew takes its time"
        edit("ntp::discipline::slew",
            "wanted.clamp(-MAXIMUM_SLEW_PPB - self.frequency_ppb, MAXIMUM_SLEW_PPB - self.frequency_ppb)",
            "wanted");

    /// Lets the monotone reading follow a step back.
    FollowBack = "follow-back" breaks "the monotone reading never goes back"
        edit("ntp::discipline::monotone",
            "self.reading(local_ns).max(self.last_monotone)",
            "self.reading(local_ns)");

    /// Uses a sample for a second correction.
    UseAgain = "use-again" breaks "a measurement corrects once"
        edit("ntp::discipline::correct", "correction.at <= last.at", "false");

    /// Does not let the stated error grow.
    CertainForEver = "certain-for-ever" breaks "the interval grows with the drift"
        edit("ntp::discipline::interval", "free.nanos_since(claim.at)", "0");

    /// Leaves a doubted offset out of the interval.
    Confident = "confident" breaks "the interval covers an offset in doubt"
        edit("ntp::discipline::interval", "of(last).hull(of(claim))", "of(last)");

    /// Assumes that the learned frequency is right.
    TrustLearned = "trust-learned" breaks "the interval allows for a wrong frequency"
        edit("ntp::discipline::interval", "around(0)", "around(gained_ns)");

    /// Learns the frequency just as fast when answers are rare.
    FixedConstant = "fixed-constant" breaks "rare answers teach no wrong frequency"
        edit("ntp::discipline::learning",
            "interval_ns.saturating_mul(4).max(shrunk_ns).max(constant_ns)",
            "constant_ns");
}
