//! The rules that an NTP client must follow, each a function that returns whether it holds.
//!
//! `xtask/planted` compiles these files too. There `synod_clock` is a copy with planted faults, and each fault must break
//! the rule that it names.

pub(super) mod answers;
pub(super) mod correction;
mod filter;
mod selection;

pub(crate) type Rule = (&'static str, fn() -> bool);

pub(crate) const RULES: [Rule; 23] = [
    ("only an answer to our question counts", answers::only_an_answer_to_our_question_counts),
    ("an answer counts once", answers::an_answer_counts_once),
    ("a rejected answer does not close the question", answers::a_rejected_answer_does_not_close_the_question),
    ("a forged kiss is ignored", answers::a_forged_kiss_is_ignored),
    ("a server that refuses us is not asked again", answers::a_server_that_refuses_us_is_not_asked_again),
    ("RATE halves the pace", answers::rate_halves_the_pace),
    ("RATE never shortens the interval", answers::rate_never_shortens_the_interval),
    ("an unsynchronised server is rejected", answers::an_unsynchronised_server_is_rejected),
    ("the sample with the least delay is used", filter::the_sample_with_the_least_delay_is_used),
    ("dispersion grows with age", filter::dispersion_grows_with_age),
    ("the distance counts a sample's full age", filter::the_distance_counts_a_samples_full_age),
    ("a liar among four servers is found", selection::a_liar_among_four_servers_is_found),
    ("a liar cannot narrow the bound", selection::a_liar_cannot_narrow_the_bound),
    ("silent servers count as servers", selection::silent_servers_count_as_servers),
    ("a large offset is stepped after 900 s", correction::a_large_offset_is_stepped_after_900_s),
    ("an offset over 1000 s is refused", correction::an_offset_over_1000_s_is_refused),
    ("a slew takes its time", correction::a_slew_takes_its_time),
    ("the monotone reading never goes back", correction::the_monotone_reading_never_goes_back),
    ("a measurement corrects once", correction::a_measurement_corrects_once),
    ("the interval grows with the drift", correction::the_interval_grows_with_the_drift),
    ("the interval covers an offset in doubt", correction::the_interval_covers_an_offset_in_doubt),
    ("the interval allows for a wrong frequency", correction::the_interval_allows_for_a_wrong_frequency),
    ("rare answers teach no wrong frequency", correction::rare_answers_teach_no_wrong_frequency),
];
