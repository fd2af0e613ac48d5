//! The planted faults of `synod-lease`. Each one breaks a rule of `lease/tests/rules`.

synod_plant::faults! {
    // Who gets a lock.

    /// Takes a retry for another request.
    ForgetRequests = "forget-requests" breaks "a retry returns the same token"
        edit("table::turn", "own.and_then(|slot| Some((slot, self.entry(slot)?)))", "own.and_then(|slot| Some((slot, self.entry(slot)?))).filter(|_| false)");

    /// Says yes to a longer term, but keeps the first one.
    KeepTerm = "keep-term" breaks "asking again lengthens a lease, and never shortens it"
        edit("table::acquire", "entry.ttl.max(wanted.ttl)", "entry.ttl");

    /// Says only how long the term is, although the lock rests afterwards.
    ForgetRest = "forget-rest" breaks "a refusal names the holder"
        edit("table::held", "entry.ttl.saturating_add(entry.lock_delay)", "entry.ttl");

    /// Grants the second claim together with the first, even if one of them is exclusive.
    GrantTwo = "grant-two" breaks "claims are granted in order, and only shared ones together"
        edit("table::remove", "position > 0", "position > 1");

    /// Shares a lock that its holder wants alone.
    ShareAnyway = "share-anyway" breaks "each exclusive holder has a larger token"
        edit("table::turn", "(last.mode, wanted.mode) == (Mode::Shared, Mode::Shared)", "wanted.mode == Mode::Shared");

    /// Gives the new owner the token of the old one, so a resource can't tell them apart.
    SameToken = "same-token" breaks "a transferred claim belongs to the new owner only"
        edit("table::transfer", "entry.token.map(|_| index)", "entry.token");

    /// Tells somebody who shares a lock that it has it alone.
    Upgrade = "upgrade" breaks "who shares a lock can't get it alone"
        edit("table::turn", "(earlier.mode, wanted.mode) == (Mode::Shared, Mode::Exclusive)", "false");

    /// Renews a revoked lease.
    RenewRevoked = "renew-revoked" breaks "a revoked lease can't be renewed"
        edit("table::renewable", "entry.revoked", "false");

    /// Never counts the items.
    EndlessItems = "endless-items" breaks "everything has a limit"
        edit("table::attach", "self.items.len() + 1", "0");

    /// Keeps an item that was deleted.
    KeepItems = "keep-items" breaks "items disappear with their claim"
        edit("table::attach", "self.items.remove(key);", "");

    /// Gives those who share a lock different tokens.
    OwnTokens = "own-tokens" breaks "a gate admits all who share a lock"
        edit("table::acquire", "shared.unwrap_or(index)", "index");

    /// Admits a holder that was paused until somebody else had the lock.
    AdmitAll = "admit-all" breaks "a gate rejects earlier holders"
        edit("fence::admit", "token < self.latest", "false");

    // When leases end.

    /// Believes whoever calls.
    AnyTime = "any-time" breaks "a lease isn't shortened by a thread that read the clock earlier"
        edit("grantor::advance", "self.now.max(now)", "now");

    /// Continues the terms of the former grantor, without knowing of its renewals.
    NoTermAtTakeover = "no-term-at-takeover" breaks "a new grantor gives every lease a full term"
        edit("grantor::scan", "entry.left()", "entry.left() / 2");

    /// Ends a lease at the request of a former grantor.
    AnyGrantor = "any-grantor" breaks "a former grantor can't end a lease"
        edit("table::maintain", "*grantor == self.grantor", "true");

    /// Ends a lease although it was renewed after the request.
    EndRenewed = "end-renewed" breaks "a request can't end a lease that was renewed since"
        edit("table::maintain", "entry.renewed == timer.renewed", "true");

    /// Renews a lease in memory that the log is about to end.
    RenewEnding = "renew-ending" breaks "only the log renews a lease that may have ended"
        edit("grantor::renew", "self.asked.contains(&id.slot)", "false");

    /// Starts long terms again with each grantor.
    StartAgain = "start-again" breaks "a long lease doesn't start again with each grantor"
        edit("table::maintain", "entry.left = entry.left.min(*left);", "");

    /// Grants a lock at once after its holder has disappeared.
    NoRest = "no-rest" breaks "a lock rests after its holder has disappeared"
        edit("table::expire", "!entry.lock_delay.is_zero()", "false");

    /// Lets claims wait for somebody who is gone.
    WaitForever = "wait-forever" breaks "a waiting claim ends too"
        edit("grantor::poll", "table.entry(slot)", "table.entry(slot).filter(|entry| entry.token().is_some())");

    /// Believes one of two clocks.
    OneClock = "one-clock" breaks "a clock that jumps ends no lease"
        edit("clock::slowest_since", "self.raw.since(earlier.raw)", "self.uptime.since(earlier.uptime)");

    // What a holder believes.

    /// Counts from the answer.
    CountFromAnswer = "count-from-answer" breaks "a lease counts from when its request was sent"
        edit("holder::renewed", "self.restart(sent, ttl)", "self.restart(now, ttl)");

    /// Trusts all clocks to run equally fast.
    EqualClocks = "equal-clocks" breaks "a lease allows for clocks that run differently"
        edit("holder::restart", "ttl.saturating_sub(ttl.saturating_mul(self.drift_ppm.min(1_000_000)) / 1_000_000)", "ttl");

    /// Renews a lease although somebody wants the lock back.
    IgnoreRecall = "ignore-recall" breaks "a revoked lease is at risk until it ends"
        edit("holder::state", "self.is_ending", "false");

    /// Uses a clock that stops while the computer sleeps.
    IgnoreSleep = "ignore-sleep" breaks "a computer's sleep counts"
        edit("clock::fastest_since", "self.uptime.since(earlier.uptime)", "Duration::ZERO");

    /// Believes a late answer after the work was told to stop.
    Revive = "revive" breaks "a lost lease stays lost"
        edit("holder::renewed", "self.is_lost = self.left(now).is_zero();", "");

    /// Starts a step that the lease may not outlast.
    AnyStep = "any-step" breaks "a critical step needs enough time"
        edit("holder::check", "left < needed", "false");

    /// Renews all leases at the same time.
    Together = "together" breaks "holders renew after about a third of the term, at different times"
        edit("holder::jitter", "self.rng.between(90, 110)", "100");

    /// Gives all holders with the default options the same random numbers.
    SameSeed = "same-seed" breaks "holders with the default options renew at different times"
        edit("holder::new", "sent.raw.as_nanos()", "0");

    // Timers.

    /// Rounds deadlines down.
    Early = "early" breaks "timers fire in the millisecond after their deadline"
        edit("wheel::set", "deadline.as_nanos().div_ceil(TICK)", "deadline.as_nanos() / TICK");

    /// Finishes a slot at any cost.
    NoBudget = "no-budget" breaks "a poll looks at no more timers than allowed"
        edit("wheel::poll", "*budget -= 1;", "");

    // Locks without a cluster.

    /// Continues the term at the first renewal, and not at the last.
    IgnoreRenewals = "ignore-renewals" breaks "a lease ends one term after the last renewal"
        edit("grantor::renew", "self.measure(id.slot, now, entry.ttl());", "");

    /// Grants locks at once after a restart.
    OpenAtOnce = "open-at-once" breaks "a restarted process waits for the leases of the previous one"
        edit("local::with_clock", "local.clock.monotonic().plus(stored.longest)", "now");

    /// Forgets the leases of an earlier process if this one grants nothing.
    ForgetOnExit = "forget-on-exit" breaks "only a process that returned all locks spares the next one the wait"
        edit("local::drop", "self.opens.is_none()", "true");

    /// Counts from one again after a restart.
    CountAgain = "count-again" breaks "tokens grow across restarts"
        edit("local::with_clock", "stored.next", "0");

    /// Stores the term of a request that is refused.
    StoreRefused = "store-refused" breaks "a refused request doesn't delay the next process"
        edit("local::apply", "self.table.turn(wanted)?", "self.table.turn(wanted).unwrap_or(Turn::Later)");

    /// Counts an operation before its number is stored.
    GrantFirst = "grant-first" breaks "renewals write nothing, and a failed write grants nothing"
        edit("local::next_index", "self.write(record)?;", "drop(self.write(record));");

    /// Grants locks although another instance does.
    ShareStore = "share-store" breaks "of two instances with one store, only one grants"
        edit("local::check_store", "found != self.stored", "false");

    /// Waits for the leases of an instance that still renews them.
    QuietTakeover = "quiet-takeover" breaks "of two instances with one store, only one grants"
        edit("local::with_clock", "local.opens.is_some()", "false");

    /// Stores only the term with which a lock was first acquired.
    StoreFirstTerm = "store-first-term" breaks "a restarted process waits for a lengthened lease"
        edit("table::closed_for", "self.ttl.max(wanted.ttl)", "self.ttl");

    /// Starts the wait after a crash again with each process.
    WaitAgain = "wait-again" breaks "short-lived processes add up their waits"
        edit("local::shorten_wait", "Some(opens.since(self.now))", "None");

    /// Takes a long lease for ended while it is valid.
    MissLongLease = "miss-long-lease" breaks "a long lease that has ended doesn't delay the next process"
        edit("local::much_shorter_wait", "0..self.table.slots()", "0..1");

    /// Reads its record before each operation, although nobody else can write it.
    AlwaysRead = "always-read" breaks "an exclusive store is read once a second"
        edit("local::poll", "!self.store.is_exclusive()", "true");

    /// Shortens the stored wait as soon as a long lease has ended, and lengthens it for the next one.
    NoPause = "no-pause" breaks "jobs with two TTLs cost few writes"
        edit("local::poll", "now.since(self.needed_at) >= self.pause", "true");

    /// Writes to the store for every operation, so no lock can be released on a full disk.
    AlwaysWrite = "always-write" breaks "a store that takes no writes ends no lease"
        edit("local::next_index", "self.in_doubt.is_some()", "true");

    // Locks in a store with compare-and-swap.

    /// Ends a lease that was renewed since the client first saw it.
    MissRenewal = "miss-renewal" breaks "a store that loses writes never has two holders"
        edit("cas::observe", "it.renewed() == seen.renewed", "it.renewed() >= seen.renewed");

    /// Grants locks at once after the store has lost writes.
    NoQuarantine = "no-quarantine" breaks "a store that loses writes never has two holders"
        edit("cas::admit", "!self.is_open(wanted, now)", "false");

    /// Takes a lost lease to be no longer than the one that is asked for.
    WaitOwnTtl = "wait-own-ttl" breaks "a new epoch waits for the longest TTL of the store"
        edit("cas::is_open", "now.max_ttl", "now.max_ttl * 0");

    /// Continues the tokens of the record that is left.
    NoFloor = "no-floor" breaks "a store that loses writes never has two holders"
        edit("cas::next_index", "now.store.max(now.epoch)", "now.epoch * 0");

    /// Raises tokens only when an epoch begins.
    EpochFloor = "epoch-floor" breaks "tokens grow when an old record returns"
        edit("cas::next_index", "now.store.max(now.epoch)", "now.epoch");

    /// Keeps in memory how long a lease has been watched.
    WatchAlone = "watch-alone" breaks "short-lived clients end a lease together, and never early"
        edit("cas::observe", "entry.left() - left >= WATCH_STEP", "entry.left() - left >= WATCH_STEP * 1000");

    /// Adds up the times of clients that have watched at once.
    CountTwice = "count-twice" breaks "short-lived clients end a lease together, and never early"
        edit("cas::update", "own.min(stored)", "stored.saturating_sub(self.left - own.min(self.left))");

    /// Continues a watch although a renewal may have been lost.
    KeepElapsed = "keep-elapsed" breaks "a new epoch restarts the wait for a lease"
        edit("table::forget_elapsed", "entry.ttl", "entry.left");

    /// Takes the grant of a waiter for abandoned although it is in use.
    AbandonConfirmed = "abandon-confirmed" breaks "waiters that have exited block nobody"
        edit("cas::end_abandoned", "entry.token() == Some(entry.renewed())", "entry.token().is_some()");

    /// Takes a grant for unused although its confirmation may have been lost.
    AbandonDoubtful = "abandon-doubtful" breaks "waiters that have exited block nobody"
        edit("cas::end_abandoned", "record.is_doubtful(id)", "false");

    /// Believes the time of the last renewal although a later one may have been lost.
    TrustLostRenewal = "trust-lost-renewal" breaks "a trusted clock ends a lease on time"
        edit("cas::latest_start", "noted.max(self.epoch.saturating_sub(now.complete_for))", "noted");

    /// Takes a clean shutdown for the end of the wait after an earlier loss.
    OpenAfterSleep = "open-after-sleep" breaks "an epoch that continues another one inherits its age"
        edit("cas::continuing", "self.epoch.saturating_sub(epoch)", "self.epoch + epoch");

    /// Ignores how long the last read took.
    ExactGuess = "exact-guess" breaks "a trusted clock ends a lease on time"
        edit("cas::note", "now.uncertainty", "now.uncertainty * 0");

    /// Renews a claim that a lost write has ended.
    ReviveClaim = "revive-claim" breaks "only a valid holder keeps its claim in a new epoch"
        edit("cas::check", "!is_valid", "false");

    /// Gives a newcomer the token of a claim that a lost write has ended.
    ShareDoubtful = "share-doubtful" breaks "only a valid holder keeps its claim in a new epoch"
        edit("cas::admit", "record.is_doubtful(id)", "false");

    /// Keeps the queue of an earlier epoch.
    KeepQueue = "keep-queue" breaks "only a valid holder keeps its claim in a new epoch"
        edit("cas::enter_epoch", "entry.token().is_none()", "false");

    /// Takes a lost renewal for none.
    KeepTimers = "keep-timers" breaks "a new epoch restarts the wait for a lease"
        edit("cas::observe", "self.seen.clear();", "");

    /// Refuses a lock whose holder crashed long ago.
    RefuseForever = "refuse-forever" breaks "the store's clock ends no lease, but makes a request wait for its end"
        edit("cas::admit", "record.seems_over(id, now)", "false");

    // All of it together.

    /// Ends a lease a little early, as if messages took no time.
    EndEarly = "end-early" breaks "two holders are never valid at the same time"
        edit("grantor::measure", "from.plus(left.min(SHORTEN))", "from.plus(left.min(SHORTEN) * 7 / 8)");
}
