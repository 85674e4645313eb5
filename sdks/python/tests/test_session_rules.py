"""The rules of the session protocol, in virtual time."""

import math
import random
from functools import partial
from unittest import mock

from holdfast import HoldfastError, UnavailableError
from holdfast._runtime import clock as _clock
from holdfast.v1.client_frame_pb2 import Heartbeat, Resume, ResumeEntry
from virtual_session import SessionTest, error_of, extension_of, failed_with, grant_of, resumed_as, valid_for

RELEASED, UNKNOWN = {"outcome": "OUTCOME_RELEASED"}, {"outcome": "OUTCOME_UNKNOWN"}
EXPIRED_WAIT = {"reason": "REASON_WAIT_EXPIRED", "holder": {"client_name": "rival"}}


class Leases(SessionTest):
    def setUp(self):
        super().setUp()
        self.start()

    def test_a_validity_counts_from_the_sending_of_its_anchor(self):
        def answer_late(kind, answer):
            anchor, sent = self.wire.last.id, self.time.now
            self.wait(0.9)
            self.wire.answer(anchor, **{kind: answer(anchor)})
            self.assertAlmostEqual(caller.validity.deadline, sent + 29.695, delta=0.05)

        caller = self.ask()
        answer_late("granted", grant_of)
        self.wait(4.12)
        answer_late("extended", lambda anchor: extension_of(anchor, 30, caller.id))
        self.reconnect()
        answer_late("resumed", lambda anchor: resumed_as("HELD", caller.id, valid_for(anchor, 30)))

    def test_unknown_anchors_and_old_streams_extend_nothing(self):
        caller = self.hold()
        known = caller.validity
        self.reconnect()
        for anchor in (0, caller.id, self.session.last_id + 1):
            self.wire.answer(extended=extension_of(anchor, 3600, caller.id))
        self.wires[0].answer(extended=extension_of(self.session.last_id, 3600, caller.id))
        self.assertEqual(caller.validity, known)

    def test_a_deadline_never_moves_back(self):
        caller = self.hold()
        deadline = caller.validity.deadline
        self.wait(5.1)
        self.wire.answer(extended=extension_of(self.wire.last.id, 1, caller.id))
        self.assertAlmostEqual(caller.validity.deadline, deadline)

    def test_a_resume_reports_the_times_of_holds_and_waits(self):
        limited, permit, _ = self.ask(max_hold_ms=60_000), self.ask(hold_least_ms=9000, permit={"of": 3}), self.ask(60)
        self.wait(0.9)
        self.wire.answer(limited.id, granted=grant_of(limited.id))
        self.wire.answer(permit.id, granted=grant_of(permit.id, slot=2))
        self.wait(0.09)
        permit.release()
        held, released, waiting = self.reconnect().last.resume.entries
        claims = ResumeEntry.CLAIM_HELD, ResumeEntry.CLAIM_GIVEN_UP, ResumeEntry.CLAIM_OPEN
        self.assertEqual((held.claim, released.claim, waiting.claim), claims)
        times = held.held_ms, released.held_ms, waiting.waited_ms, waiting.acquire.wait_ms
        self.assertEqual([round(ms, -2) for ms in times], [1000, 100, 1000, 59_000])
        self.assertEqual((held.lease_id, held.tokens), (grant_of(limited.id)["lease_id"], [7]))
        self.assertEqual((held.acquire.ttl_ms, released.acquire.permit.slot), (30_000, 2))

    def test_each_resume_has_a_new_secret_and_keeps_the_confirmed_one(self):
        caller, used = self.hold(), []
        for index in range(12):
            sent = self.reconnect().last.resume.entries[0].acquire
            used.append(sent.secret)
            if index == 1:
                self.wire.answer(resumed=resumed_as("HELD", caller.id))
        self.assertEqual((len(set(used)), sent.earlier_secrets), (12, [used[1], *used[5:11]]))

    def test_a_large_resume_is_divided(self):
        for index in range(1500):
            self.hold(resources=[{"name": f"{index:0200}"}])
        frames = [frame.resume for frame in self.reconnect().frames[1:]]
        self.assertEqual([frame.last for frame in frames], [False] * (len(frames) - 1) + [True])
        self.assertEqual(sum(len(frame.entries) for frame in frames), 1500)

    def test_heartbeats_summarise_only_what_is_held(self):
        a, b, c, released = (self.hold() for _ in range(4))
        lost = self.hold(resources=[{"name": "x"}, {"name": "y"}])
        self.wire.answer(lost={"request_id": lost.id, "push": 99})
        released.release()
        self.wait(2.1)
        beat = self.wire.last
        held_hash = 0x9F20 << 48 | (a.id ^ b.id ^ c.id)
        self.assertEqual(beat.heartbeat, Heartbeat(push_seen=99, held_count=3, held_hash=held_hash))
        self.hold()
        self.wire.answer(beat.id, held_list_requested={})
        self.assertEqual(self.wire.last.held_list.request_ids, [a.id, b.id, c.id])

    def test_a_lost_lease_on_several_names_is_released_only_by_its_holder(self):
        caller = self.hold(resources=[{"name": "x"}, {"name": "y"}])
        self.wire.answer(lost={"request_id": caller.id})
        self.assertEqual((caller.story, self.wire.last.id), (["granted", "lost"], caller.id))
        caller.release()
        self.assertEqual(self.wire.last.release.request_id, caller.id)

    def test_a_loss_that_overtakes_the_answer_to_a_resume_is_final(self):
        caller = self.hold(resources=[{"name": "x"}, {"name": "y"}])
        known, anchor = caller.validity, self.reconnect().last.id
        self.wire.answer(lost={"request_id": caller.id})
        self.wire.answer(resumed=resumed_as("HELD", caller.id, valid_for(anchor, 60)))
        self.assertEqual((caller.validity, caller.request.held_after), (known, 0))

    def test_a_loss_is_reported_in_the_release_and_in_a_resume(self):
        caller = self.hold()
        caller.request.reports_loss = True
        caller.release()
        self.assertTrue(self.wire.last.release.lost and self.reconnect().last.resume.entries[0].lost)

    def test_a_shorter_interval_counts_from_the_last_heartbeat(self):
        caller = self.ask()
        self.wait(0.6)
        self.wire.answer(caller.id, granted=grant_of(caller.id, 3, heartbeat_interval_ms=500))
        self.wait(0.01)
        self.assertEqual(self.wire.last.heartbeat.held_count, 1)

    def test_a_grant_that_is_unwanted_or_nearly_over_is_released(self):
        cancelled, late = self.ask(), self.ask()
        cancelled.release()
        self.assertEqual(self.wire.last.cancel.request_id, cancelled.id)
        self.wait(0.94)
        for request_id in (cancelled.id, late.id, 999):
            self.wire.answer(request_id, granted=grant_of(request_id, 1))
            self.assertEqual(self.wire.last.release.request_id, request_id)
        self.assertEqual(cancelled.story + late.story, [])
        self.wait(0.059)
        self.assertEqual(next(frame for frame in self.wire.frames if frame.id == late.id).acquire.earlier_secrets, [])
        self.wire.answer(late.id, granted=grant_of(late.id, 1))
        self.assertEqual(late.story, ["granted"])

    def test_a_release_outlasts_an_outage_but_its_holder_does_not_wait_for_that(self):
        caller, waiter = self.hold(), self.ask(60)
        caller.release()
        waiter.release()
        self.wait(600)
        self.assertEqual(caller.story, ["granted", "confirmed False"])
        self.assertIsInstance(caller.failure, UnavailableError)
        [entry] = self.wait_for_dial().accept().last.resume.entries
        self.assertEqual((entry.request_id, entry.claim), (caller.id, ResumeEntry.CLAIM_GIVEN_UP))

    def release_in_vain(self):
        (caller := self.hold()).release()
        self.wire.answer(self.wire.last.id, released=UNKNOWN)
        self.assertEqual(caller.story, ["granted", "confirmed False"])
        return caller

    def test_a_release_that_the_store_did_not_confirm_is_taken_to_the_next_server(self):
        self.start("a", "b")
        caller = self.release_in_vain()
        self.assertEqual((self.wire.server, len(self.wire.accept().last.resume.entries)), (1, 1))
        self.wire.answer(resumed=resumed_as("UNKNOWN", caller.id))
        self.assertEqual(len(self.reconnect().last.resume.entries), 1)
        self.wire.answer(resumed=resumed_as("RELEASED", caller.id))
        self.assertTrue(self.session.is_idle)

    def test_unconfirmed_releases_are_bounded_and_take_no_room_from_requests(self):
        self.release_in_vain()
        self.session.limits.max_requests_per_session = 2
        self.release_in_vain()
        self.assertEqual([self.hold().story, self.hold().story], [["granted"]] * 2)
        self.assertEqual(len(self.reconnect().last.resume.entries), 3)

    def test_closing_frees_no_lock_that_is_still_in_use(self):
        for is_in_use in (False, True):
            self.start()
            self.hold() if is_in_use else self.release_in_vain()
            closed = self.loop.spawn(self.session.close()).outcome
            self.assertEqual(self.wire.last.HasField("close"), not is_in_use)
            self.wait(1.1)
            self.assertTrue(closed.done() and self.wire.has_ended and not self.loop._times)


class Waits(SessionTest):
    def setUp(self):
        super().setUp()
        self.start()

    def test_a_denial_without_a_holder_is_checked_without_a_wait(self):
        caller = self.ask(0.5)
        self.wait(0.5)
        self.wire.answer(caller.id, denied={"reason": "REASON_WAIT_EXPIRED"})
        self.assertEqual((caller.story, self.wire.last.id, self.wire.last.acquire.wait_ms), ([], caller.id, 0))
        self.wire.answer(caller.id, denied={"reason": "REASON_HELD"})
        self.assertEqual(caller.story, ["failed HELD"])

    def test_a_wait_outlasts_the_limit_of_the_server(self):
        first_id = (caller := self.ask(math.inf)).id
        self.wire.answer(caller.id, denied=EXPIRED_WAIT)
        self.assertEqual((caller.story, caller.id > first_id, self.wire.last.acquire.wait_ms), ([], True, 86_400_000))

    def test_an_outage_ends_a_request_only_after_its_time(self):
        answers = (
            {"denied": {**EXPIRED_WAIT, "store_problem": "down"}},
            {"failed": failed_with(14, "STORE_UNAVAILABLE")},
        )
        for answer in answers:
            for wait in (20, 0):
                self.start()
                end = self.time.now + 20
                self.on_frame = lambda wire, frame, answer=answer: self.later(
                    0, partial(wire.answer, frame.id, **answer)
                )
                caller = self.ask(wait, lambda wait=wait, end=end: not wait and self.time.now < end)
                self.wait(19)
                self.assertEqual(caller.story, [])
                self.assertEqual(len(caller.request.secrets.earlier), 7)
                self.wait(3)
                self.assertEqual(caller.story, ["failed STORE_UNAVAILABLE"])

    def test_a_request_that_persists_stays_one_request_while_no_server_answers(self):
        caller = self.ask(1, lambda: True)
        self.wait(60)
        [entry] = self.wait_for_dial().accept().last.resume.entries
        self.assertEqual((caller.story, entry.claim), ([], ResumeEntry.CLAIM_OPEN))
        self.assertEqual(entry.acquire.earlier_secrets, [self.wires[0].frames[1].acquire.secret])

    def test_requests_beyond_the_limits_are_not_sent_until_there_is_room(self):
        first = self.hold()
        self.session.limits.max_requests_per_session = 1
        impatient, patient = self.ask(), self.ask(math.inf)
        self.assertEqual(self.ask(value="x" * 70_000).story, ["failed FIELD_INVALID"])
        self.wait(0.4)
        self.assertEqual((impatient.story, self.wire.last.id), (["failed LIMIT_REACHED"], first.id))
        first.release()
        self.wire.answer(self.wire.last.id, released=RELEASED)
        self.wait(0.4)
        self.assertEqual(self.wire.last.id, patient.id)


class Moves(SessionTest):
    def hold_at_replicas(self, count, ttl, answer_time):
        """Plays two servers that renew a lease as late as the protocol allows."""
        self.start("a", "b")
        self.answer_time, self.is_first_frozen, renewed, callers = answer_time, False, {}, []

        def later(wire, action):
            if wire.server > 0 or not self.is_first_frozen:
                self.later(self.answer_time, action)

        def answer_to(wire, frame):
            now = self.time.now
            if frame.HasField("open"):
                return {"opened": wire.opened(ttl / 6)}
            if frame.HasField("acquire"):
                renewed[frame.id] = now
                return {"granted": grant_of(frame.id, ttl)}
            ids = [entry.request_id for entry in frame.resume.entries]
            due = ids or [each for each, at in renewed.items() if now + ttl / 6 - at > ttl / 2]
            renewed.update(dict.fromkeys(due, now))
            leases = [resumed_as("HELD", each, valid_for(frame.id, ttl))["leases"][0] for each in ids]
            return {"resumed": {"leases": leases}} if ids else {"extended": extension_of(frame.id, ttl, *due)}

        self.on_dial = lambda wire: later(wire, wire.stream.on_connected)
        self.on_frame = lambda wire, frame: later(wire, partial(wire.answer, frame.id, **answer_to(wire, frame)))
        for _ in range(count):
            callers.append(self.ask())
            self.wait(ttl / 100)
        self.wait(4 * answer_time)
        return callers

    def assert_leases_keep(self, callers, left, duration):
        for _ in range(200):
            self.wait(duration / 200)
            self.assertGreater(min(caller.validity.deadline for caller in callers) - self.time.now, left)

    def test_a_session_that_lists_a_frozen_and_a_healthy_replica_loses_no_lease(self):
        for ttl in (1, 5, 30, 90):
            for count, moments in ((1, 12), (40, 3)):
                for moment in range(moments):
                    callers = self.hold_at_replicas(count, ttl, min(ttl / 30, 1))
                    self.wait(ttl / 2 * moment / moments)
                    self.is_first_frozen = True
                    self.assert_leases_keep(callers, ttl / 6, 2 * ttl)

    def test_answers_that_are_a_third_of_the_ttl_late_cost_no_lease(self):
        for ttl in (1, 6, 30):
            callers = self.hold_at_replicas(16, ttl, 0.001)
            self.answer_time = ttl / 3
            self.assert_leases_keep(callers, min(ttl / 20, 0.5), 5 * ttl)

    def test_an_unanswered_request_leaves_only_a_silent_server(self):
        for is_alive in (False, True):
            self.start("a", "b")
            if is_alive:
                self.answer_heartbeats()
            caller = self.ask()
            self.wait(2.6)
            self.assertEqual(self.wire.server, 0 if is_alive else 1)
            self.wait(2.7)
            self.assertIsInstance(caller.failure, UnavailableError)

    def test_a_queued_request_leaves_a_frozen_server_soon_after_its_next_heartbeat(self):
        for servers in (("a", "b"), ("balancer",)):
            self.start(*servers)
            self.answer_heartbeats()
            self.queue()
            self.wait(61)
            # `Open`, `Acquire` and the regular heartbeats.
            self.assertEqual(len(self.wire.frames), 2 + 12)
            self.on_frame = lambda *_: None
            self.wait(6.4)
            self.assertEqual(len(self.wires), 1)
            self.wait(0.3)
            self.assertEqual(len(self.wires), 2)

    def test_a_queued_request_moves_leases_only_from_a_silent_server_to_another(self):
        for servers, answers_probe, streams in (("ab", False, 2), ("ab", True, 1), ("a", False, 1)):
            self.start(*servers)
            self.hold()
            self.queue()
            self.wait(5.5)
            if answers_probe:
                self.answer_heartbeats()
            self.wait(4)
            self.assertEqual(len(self.wires), streams)

    def test_a_cancelled_move_goes_on_only_at_the_same_server(self):
        for other in "ab":
            self.start("a", other)
            self.ask()
            self.wait(2.6)
            old, new = self.wires
            new.stream.on_connected()
            old.stream.on_message([])
            new.answer(opened=new.opened())
            self.assertEqual((old.has_ended, new.has_ended), (other == "a", other == "b"))

    def test_a_draining_stream_stays_in_use_until_another_is_accepted(self):
        self.start("a", "b")
        caller, old = self.hold(), self.wire
        old.answer(draining={})
        (new := self.wire).stream.on_connected()
        caller.release()
        self.assertLess(old.last.id, new.last.id)
        old.answer(old.last.id, released=RELEASED)
        self.assertEqual(caller.story, ["granted", "confirmed True"])
        new.answer(opened=new.opened())
        self.assertEqual((old.has_ended, new.last.resume), (True, Resume(last=True)))

    def test_a_draining_stream_outlasts_attempts_that_time_out_but_not_refusals(self):
        for servers in ("a", "ab", "abc"):
            for prefer_first in (False, True):
                self.start(*servers, prefer_first=prefer_first)
                self.hold()
                self.answer_heartbeats()
                self.wait(2)
                self.on_dial = lambda wire, servers=servers: wire.server < len(servers) - 1 and wire.cut()
                (old := self.wire).answer(draining={})
                self.wait(20)
                self.assertEqual((old.has_ended, len(self.wires) > 4), (False, True))
                self.on_dial = lambda wire: wire.cut()
                self.wait(7 + len(servers))
                self.assertTrue(old.has_ended)

    def test_a_pinned_lease_stays_with_its_server(self):
        self.start("a", "b")
        self.hold()
        self.session.leases_pinned = True
        self.wait(21)
        self.assertEqual([wire.server for wire in self.wires], [0, 0])

    def test_moves_during_an_outage_leave_the_confirmed_secret(self):
        self.start("balancer")
        self.hold()
        self.answer_heartbeats(store_unavailable=True)
        self.on_dial = lambda wire: wire.accept()
        self.wait(30)
        self.assertEqual(len(self.wires), 1 + 6)

    def test_a_server_that_freezes_during_a_resume_is_left_in_time(self):
        self.start("a", "b", "c")
        self.hold(3)
        self.reconnect()
        self.wait(2.05)
        self.assertEqual(self.wire.server, 2)

    def test_a_goaway_before_the_first_answer_moves_the_session_after_growing_pauses(self):
        def on_dial(dismissals, wire):
            if len(self.wires) <= dismissals:
                wire.stream.on_going_away()
            wire.accept()

        for dismissals, streams in ((0, 1), (1, 2), (2, 3), (100, 5)):
            self.start()
            self.on_dial = partial(on_dial, dismissals)
            self.answer_heartbeats()
            self.ask(math.inf)
            self.wait(9)
            self.assertEqual(len(self.wires), streams)

    def test_a_refused_token_gets_a_second_attempt_and_more_once_it_has_worked(self):
        def refuse(wire):
            wire.cut(error_of(HoldfastError, "UNAUTHENTICATED"))

        self.start()
        self.on_dial = refuse
        caller = self.ask(math.inf)
        self.wait(60)
        self.assertEqual((caller.story, len(self.wires)), (["failed UNAUTHENTICATED"], 2))
        self.start()
        caller, self.on_dial = self.ask(math.inf), refuse
        refuse(self.wire)
        self.wait(60)
        self.assertEqual(caller.story, [])

    def test_a_server_that_would_ignore_fields_gets_no_request(self):
        self.start()
        self.on_dial = lambda wire: (wire.stream.on_connected(), wire.answer(opened={"protocol_version": 1}))
        caller = self.ask()
        self.wait(1)
        self.assertRegex(str(caller.failure), "^unsupported server version")
        self.assertEqual(len(self.wire.frames), 1)


class IdleSessions(SessionTest):
    def setUp(self):
        super().setUp()
        self.start("a", "b")
        self.answer_heartbeats()
        self.use()

    def use(self):
        """Takes and releases a lock."""
        self.hold().release()
        self.wire.answer(self.wire.last.id, released=RELEASED)
        return self.wire

    def assert_next_request_opens_a_new_session(self):
        self.ask()
        first, opening = self.wires[0].frames[0].open, self.wait_for_dial().accept().frames[0].open
        self.assertTrue(self.wires[0].has_ended and not opening.resume)
        self.assertTrue(opening.session_id != first.session_id and opening.session_secret != first.session_secret)
        self.assertTrue(self.wire.last.HasField("acquire"))

    def test_one_is_closed_after_a_while(self):
        for _ in range(3):
            self.wait(29)
            self.assertIs(self.use(), self.wires[0])
        self.wait(37)
        self.assertTrue(self.wire.last.HasField("close") and not self.loop._times)
        self.assert_next_request_opens_a_new_session()
        self.assertEqual(self.wire.server, 0)

    def test_one_with_a_lease_or_a_wait_stays(self):
        for start in (self.hold, self.queue):
            self.start()
            self.answer_heartbeats()
            start()
            self.wait(300)
            self.assertEqual([wire.has_ended for wire in self.wires], [False])

    def test_one_without_a_stream_is_not_resumed(self):
        self.wire.cut()
        self.assert_next_request_opens_a_new_session()

    def test_one_whose_heartbeat_is_overdue_by_the_monotonic_clock_is_not_resumed(self):
        with mock.patch.object(_clock, "monotonic", lambda: self.time.now + 7):
            self.assert_next_request_opens_a_new_session()
        self.assertEqual(self.wire.server, 0)

    def test_one_whose_heartbeat_is_overdue_by_the_wall_clock_is_not_revived_by_an_unread_message(self):
        with mock.patch.object(_clock, "wall", lambda: self.time.now + 7):
            self.wire.answer(extended={})
            self.assert_next_request_opens_a_new_session()

    def test_copies_of_a_snapshot_share_no_randomness(self):
        state, secrets = random.getstate(), set()
        for _ in range(2):
            random.setstate(state)
            self.start()
            self.ask()
            secrets |= {self.wire.frames[0].open.session_secret, self.wire.last.acquire.secret}
        self.assertEqual(len(secrets), 4)

    def test_a_session_that_owes_a_release_is_resumed(self):
        self.hold().release()
        self.wire.cut()
        self.ask()
        opening = self.wait_for_dial().accept().frames[0].open
        self.assertEqual((opening.session_id, opening.resume), (self.wires[0].frames[0].open.session_id, True))
