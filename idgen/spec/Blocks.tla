--------------------------------- MODULE Blocks ---------------------------------
(* A sequence of numbers. Processes reserve blocks of numbers from a shared counter, and ask for the next block before
   the current one runs out. A call may be lost, executed twice, or answered late, twice or never. A process that gives
   up on a call never learns whether it was executed. Processes may crash, and so may the server that keeps the counter.

   The operators in `idgen/src/sequence.rs` and `sequence/`:

   - `Ask`, `Take`, `Give`, `Lose`: `Sequence::request`, `answer`, `try_next`, `abandon`
   - `Reserve`, `DoneInSilence`: `Counter::reserve`, and its errors
   - `GapsBounded`: `Statistics`

   The real sequence must reach exactly as many states as `blocks-one`, `-two`, `-two-doubled` and `-end`.

   In the code, a ticket also contains the process's incarnation, and the last block is shortened instead of refused. The
   module leaves out forks, threads, and a counter that goes back, which the code rejects. *)
EXTENDS Naturals, FiniteSets

CONSTANTS
    Processes,
    Size,           \* Numbers in a block.
    Refill,         \* Ask for the next block when this many numbers are left.
    End,            \* The first number that does not exist.
    Gives,          \* The most numbers that are given out.
    Crashes,        \* How often a process crashes.
    Loses,          \* How often a call is given up.
    Doubles,        \* How often a call is executed again.
    Failures,       \* How often the server of the counter crashes.
    Fault           \* "none", or a mistake that the invariants must find.

VARIABLES
    durable,        \* The counter on disk: the first number that is not reserved.
    counter,        \* The counter in the server's memory.
    calls,          \* Calls in flight: process and ticket.
    seen,           \* Only for a fault: what a call has read from the counter.
    answers,        \* Answers in flight: process, ticket and first number. Each may arrive any number of times.
    up,             \* Whether a process is running.
    ticket,         \* The last ticket of the process. Tickets stay unique across restarts.
    asked,          \* Whether it waits for an answer.
    block, spare,   \* Its block and the next one: the first number, and the one after the last.
    given, gives,   \* All numbers given out, and how often one was given out.
    crashes, loses, doubles, failures

process == <<up, ticket, asked, block, spare>>
ghosts == <<given, gives>>
vars == <<durable, counter, calls, seen, answers, process, ghosts, crashes, loses, doubles, failures>>

Empty == [first |-> 0, end |-> 0]
Left(range) == range.end - range.first

Init ==
    /\ durable = 0
    /\ counter = 0
    /\ calls = {}
    /\ seen = {}
    /\ answers = {}
    /\ up = [p \in Processes |-> TRUE]
    /\ ticket = [p \in Processes |-> 0]
    /\ asked = [p \in Processes |-> FALSE]
    /\ block = [p \in Processes |-> Empty]
    /\ spare = [p \in Processes |-> Empty]
    /\ given = {}
    /\ gives = 0
    /\ crashes = 0
    /\ loses = 0
    /\ doubles = 0
    /\ failures = 0

---------------------------------------------------------------------------------
(* A process. *)

(* The block is running out, so the process asks for another one. *)
Ask(p) ==
    /\ up[p] /\ ~asked[p]
    /\ Left(spare[p]) = 0
    /\ Left(block[p]) <= Refill
    /\ gives < Gives
    /\ ticket' = [ticket EXCEPT ![p] = @ + 1]
    /\ asked' = [asked EXCEPT ![p] = TRUE]
    /\ calls' = calls \cup {[process |-> p, ticket |-> ticket'[p]]}
    /\ UNCHANGED <<durable, counter, seen, answers, up, block, spare, ghosts, crashes, loses, doubles, failures>>

(* The process accepts only the answer to its latest call. *)
Take(p, a) ==
    /\ up[p] /\ a.process = p
    /\ IF Fault = "any-answer" THEN Left(spare[p]) = 0 ELSE asked[p] /\ a.ticket = ticket[p]
    /\ LET range == [first |-> a.first, end |-> a.first + Size]
       IN IF Left(block[p]) = 0
          THEN block' = [block EXCEPT ![p] = range] /\ UNCHANGED spare
          ELSE spare' = [spare EXCEPT ![p] = range] /\ UNCHANGED block
    /\ asked' = [asked EXCEPT ![p] = FALSE]
    /\ UNCHANGED <<durable, counter, calls, seen, answers, up, ticket, ghosts, crashes, loses, doubles, failures>>

Give(p) ==
    LET number == block[p].first
        left == [block[p] EXCEPT !.first = number + 1]
        over == Left(left) = 0
    IN /\ up[p]
       /\ Left(block[p]) > 0
       /\ gives < Gives
       /\ block' = [block EXCEPT ![p] = IF ~over THEN left ELSE IF Fault = "drop-spare" THEN Empty ELSE spare[p]]
       /\ spare' = [spare EXCEPT ![p] = IF over /\ Fault # "keep-spare" THEN Empty ELSE @]
       /\ given' = given \cup {number}
       /\ gives' = gives + 1
       /\ UNCHANGED <<durable, counter, calls, seen, answers, up, ticket, asked, crashes, loses, doubles, failures>>

(* The process gives up on a call and asks again. It does not know whether the call is ever executed. *)
Lose(p) ==
    /\ up[p] /\ asked[p]
    /\ loses < Loses
    /\ loses' = loses + 1
    /\ asked' = [asked EXCEPT ![p] = FALSE]
    /\ UNCHANGED <<durable, counter, calls, seen, answers, up, ticket, block, spare, ghosts, crashes, doubles, failures>>

Crash(p) ==
    /\ up[p]
    /\ crashes < Crashes
    /\ crashes' = crashes + 1
    /\ up' = [up EXCEPT ![p] = FALSE]
    /\ asked' = [asked EXCEPT ![p] = FALSE]
    /\ block' = [block EXCEPT ![p] = IF Fault = "keep-block" THEN [@ EXCEPT !.first = @ - (@ % Size)] ELSE Empty]
    /\ spare' = [spare EXCEPT ![p] = Empty]
    /\ UNCHANGED <<durable, counter, calls, seen, answers, ticket, ghosts, loses, doubles, failures>>

Start(p) ==
    /\ ~up[p]
    /\ up' = [up EXCEPT ![p] = TRUE]
    /\ ticket' = [ticket EXCEPT ![p] = IF Fault = "same-tickets" THEN 0 ELSE @]
    /\ UNCHANGED <<durable, counter, calls, seen, answers, asked, block, spare, ghosts, crashes, loses, doubles, failures>>

---------------------------------------------------------------------------------
(* The counter. *)

Answer(c, first) == [process |-> c.process, ticket |-> c.ticket, first |-> first]

(* The counter is durable before the answer is sent. A block that would go beyond the end is refused. *)
Reserve(c, again) ==
    /\ counter + Size <= End
    /\ IF again THEN doubles < Doubles /\ doubles' = doubles + 1 /\ UNCHANGED calls
       ELSE calls' = calls \ {c} /\ UNCHANGED doubles
    /\ IF Fault = "read-then-write"
       THEN /\ c \notin {read.call : read \in seen}
            /\ seen' = seen \cup {[call |-> c, first |-> counter]}
            /\ UNCHANGED <<counter, durable, answers>>
       ELSE /\ counter' = counter + Size
            /\ durable' = (IF Fault = "answer-first" THEN durable ELSE counter + Size)
            /\ answers' = answers \cup {Answer(c, counter)}
            /\ UNCHANGED seen
    /\ UNCHANGED <<process, ghosts, crashes, loses, failures>>

(* Only for a fault: the second half of a reservation. Others may come in between. *)
Write(read) ==
    /\ counter' = read.first + Size
    /\ durable' = counter'
    /\ answers' = answers \cup {Answer(read.call, read.first)}
    /\ seen' = seen \ {read}
    /\ UNCHANGED <<calls, process, ghosts, crashes, loses, doubles, failures>>

Sync ==
    /\ durable < counter
    /\ durable' = counter
    /\ UNCHANGED <<counter, calls, seen, answers, process, ghosts, crashes, loses, doubles, failures>>

(* The call is executed, but the answer is never sent. *)
DoneInSilence(c) ==
    /\ failures < Failures
    /\ counter + Size <= End
    /\ failures' = failures + 1
    /\ counter' = counter + Size
    /\ durable' = counter'
    /\ calls' = calls \ {c}
    /\ UNCHANGED <<seen, answers, process, ghosts, crashes, loses, doubles>>

Fail ==
    /\ failures < Failures
    /\ failures' = failures + 1
    /\ counter' = durable
    /\ seen' = {}
    /\ UNCHANGED <<durable, calls, answers, process, ghosts, crashes, loses, doubles>>

Next ==
    \/ \E p \in Processes :
        Ask(p) \/ (\E a \in answers : Take(p, a)) \/ Give(p) \/ Lose(p) \/ Crash(p) \/ Start(p)
    \/ \E c \in calls : Reserve(c, FALSE) \/ Reserve(c, TRUE) \/ DoneInSilence(c)
    \/ \E read \in seen : Write(read)
    \/ Sync \/ Fail

Fair ==
    /\ \A p \in Processes :
        /\ WF_vars(Ask(p)) /\ WF_vars(Give(p)) /\ WF_vars(Start(p)) /\ WF_vars(Lose(p))
        /\ WF_vars(\E a \in answers : Take(p, a))
    /\ WF_vars(\E c \in calls : Reserve(c, FALSE))

Spec == Init /\ [][Next]_vars
FairSpec == Spec /\ Fair

---------------------------------------------------------------------------------
(* Safety. *)

Range == [first : 0..End, end : 0..End]

TypeOK ==
    /\ durable \in 0..End
    /\ counter \in 0..End
    /\ up \in [Processes -> BOOLEAN]
    /\ asked \in [Processes -> BOOLEAN]
    /\ block \in [Processes -> Range]
    /\ spare \in [Processes -> Range]
    /\ gives \in 0..Gives

Unique == Cardinality(given) = gives

(* All numbers that are given out or held are reserved on disk. *)
Reserved ==
    /\ \A number \in given : number < durable
    /\ \A p \in Processes : block[p].end <= durable /\ spare[p].end <= durable

Numbers(range) == {n \in 0..(End - 1) : range.first <= n /\ n < range.end}
Held(p) == Numbers(block[p]) \cup Numbers(spare[p])
Disjoint ==
    /\ \A p, q \in Processes : p # q => Held(p) \cap Held(q) = {}
    /\ \A p \in Processes : Numbers(block[p]) \cap Numbers(spare[p]) = {}
    /\ \A p \in Processes : Held(p) \cap given = {}

(* Gaps are bounded. A crash loses at most three blocks: the current one, the next one, and one that is still in flight.
   A call that was given up, executed twice or never answered loses one. *)
Coming(p) == IF asked[p] /\ \E a \in answers : a.process = p /\ a.ticket = ticket[p] THEN Size ELSE 0
RECURSIVE Sum(_)
Sum(set) == IF set = {} THEN 0
            ELSE LET p == CHOOSE p \in set : TRUE
                 IN Left(block[p]) + Left(spare[p]) + Coming(p) + Sum(set \ {p})
GapsBounded == durable <= gives + Sum(Processes) + Size * (3 * crashes + loses + doubles + failures)

(* The counter never goes back. *)
Grows == [][durable' >= durable]_vars

(* Liveness: numbers are given out until there are enough, or the counter reaches its end. *)
Goes == <>(gives = Gives \/ counter + Size > End)

(* Things that must be possible. Each says that something never happens, and a cfg shows that this is wrong. *)
NeverPrefetches == \A p \in Processes : Left(block[p]) = 0 \/ Left(spare[p]) = 0
NeverAtTheEnd == counter < End
NeverLate == \A a \in answers : ~(up[a.process] /\ a.ticket < ticket[a.process] /\ asked[a.process])
=================================================================================
