"""Tests the transport through Kombu and the backend through Celery, without a worker."""

import os
import socket
import tempfile
import time
import unittest
from pathlib import Path

import celery
import kombu
import mosaik
from celery.app.task import Context
from celery.exceptions import ImproperlyConfigured
from kombu.common import Broadcast
from kombu.exceptions import EncodeError
from kombu.utils import json

TRANSPORT, TIMEOUT = "mosaik.celery:Transport", 60
net = mosaik.connect()


def wait_until(condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.01)


def connect(**options):
    return kombu.Connection(transport=TRANSPORT, transport_options=options)


class TransportTest(unittest.TestCase):
    def setUp(self):
        self.connection, self.messages, self.queue = connect(), [], net.queue("celery.a")
        self.addCleanup(self.connection.close)
        for name in "ab":
            self.connection.default_channel.queue_purge(name)

    def publish(self, queue, *bodies, **options):
        for body in bodies:
            self.connection.Producer().publish(body, routing_key=queue, **options)

    def consume(self, queues, prefetch):
        queues = [kombu.Queue(name) for name in queues]
        self.connection.Consumer(queues, on_message=self.messages.append, prefetch_count=prefetch).consume()

    def receive(self):
        self.connection.drain_events(timeout=TIMEOUT)
        return self.messages.pop()

    def test_queues_take_turns_within_the_prefetch_count(self):
        self.publish("a", *"aaa")
        self.publish("b", *"bbb")
        self.consume("ab", 1)
        order = ""
        for _ in range(6):
            message = self.receive()
            self.assertRaises(socket.timeout, self.connection.drain_events, timeout=0.02)
            order += message.payload
            message.ack()
        self.assertIn(order, ("ababab", "bababa", "aababb"))

    def test_consumer_creates_its_queues_together(self):
        existing = []
        first = kombu.Queue("new.1", on_declared=lambda *_: existing.extend(c.name for c in net.list_collections()))
        others = [kombu.Queue("new.2"), kombu.Queue("new.3", no_declare=True), kombu.Queue("new.4", exclusive=True)]
        self.connection.Consumer([first, *others])
        self.assertEqual([name for name in existing if ".new." in name], ["celery.new.1", "celery.new.2"])

    def test_reject_and_close(self):
        self.publish("a", "x")
        self.consume("a", 0)
        first = self.receive()
        first.requeue()
        second = self.receive()
        self.assertEqual([m.delivery_info["redelivered"] for m in (first, second)], [False, True])
        self.connection.close()
        self.assertEqual(self.queue.stats()["ready"], 1)

    def test_inaccessible_queue_does_not_block_the_others(self):
        self.publish("a", *"xyz")
        self.connection = connect(token=os.environ["TOKEN_OF_QUEUE_A"])
        self.addCleanup(self.connection.close)
        with self.assertLogs("mosaik", "ERROR"):
            self.consume("ba", 1)
            for _ in range(3):
                self.receive().ack()
        wait_until(lambda: self.queue.stats()["taken"] == 0)

    def test_rejected_write_does_not_drop_the_rest_of_the_outbox(self):
        exchange = kombu.Exchange("replies.pidbox", "direct")
        for name in "Aa":  # The writes are in the order of the names.
            kombu.Queue(name, exchange, "key")(self.connection).declare()
        with connect(token=os.environ["TOKEN_OF_QUEUE_A"]) as connection, self.assertLogs("mosaik", "ERROR"):
            connection.Producer().publish("x", "key", exchange=exchange, headers={"ticket": "of a reply"})
            wait_until(lambda: self.queue.stats()["ready"] == 1)

    def test_task_without_queue_is_rejected(self):
        with self.assertRaisesRegex(mosaik.Error, "has no queue for the key 'misspelled'"):
            self.connection.Producer().publish("x", "misspelled", exchange="tasks", headers={"task": "add"})

    def test_broadcast_needs_no_worker(self):
        self.addCleanup(celery.current_app.amqp.queues.pop, celery.current_app.amqp.queues.add(Broadcast("all")).name)
        self.connection.Producer().publish("x", "celery", exchange="all", headers={"task": "add"})

    def test_unlimited_prefetch_is_bounded(self):
        self.publish("a", *range(257))
        self.consume("a", 0)
        wait_until(lambda: self.queue.stats()["taken"] == 256)
        for i in range(257):
            message = self.receive()
            self.assertEqual(message.payload, i)
            message.ack()
        wait_until(lambda: self.queue.stats()["taken"] == 0)

    def test_forked_child_releases_nothing(self):
        self.publish("a", "x")
        self.consume("a", 0)
        self.receive()
        if not (child := os.fork()):
            self.connection.close()
            os._exit(0)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.publish("a", "y")
        self.assertEqual(self.receive().payload, "y")

    def test_foreign_job_becomes_a_dead_letter(self):
        key = self.queue.push({"no": "message"})
        self.publish("a", "x")
        self.consume("a", 1)
        with self.assertLogs("mosaik", "ERROR"):
            self.assertEqual(self.receive().payload, "x")
        wait_until(lambda: self.queue.status(key)["state"] == "failed")

    def test_long_names_stay_distinct(self):
        first, second = "q" * 47 + "1", "q" * 47 + "/"
        self.publish(first, "x")
        self.assertIsNone(self.connection.default_channel.basic_get(second))
        self.assertEqual(self.connection.default_channel.basic_get(first, no_ack=True).payload, "x")

    def test_large_control_message(self):
        exchange, body = kombu.Exchange("large.pidbox", "fanout"), ["x" * 5_000_000]
        self.connection.Consumer([kombu.Queue("a.large.pidbox", exchange)], on_message=self.messages.append).consume()
        for headers in ({}, {"ticket": "of a reply"}):
            self.publish("", body, exchange=exchange, headers=headers)
            self.assertEqual(self.receive().payload, body)

    def test_ignored_isolation_is_rejected(self):
        for url, options, text in (("memory://", {}, "memory://"), (None, {"global_keyprefix": "a"}, "keyprefix")):
            with self.assertRaisesRegex(ImproperlyConfigured, text):
                kombu.Connection(url, transport=TRANSPORT, transport_options=options).connect()

    def test_token_file_as_path(self):
        with tempfile.NamedTemporaryFile("w") as file:
            print(os.environ["MOSAIK_WEB_TOKEN"], file=file, flush=True)
            with connect(token_file=Path(file.name)) as connection:
                connection.connect()
                self.assertIn(file.name, json.dumps(connection.info()["transport_options"]))

    def test_invalid_lease(self):
        for lease in (0.9, 3601, "30"):
            self.assertRaises(ImproperlyConfigured, connect(lease=lease).connect)


class BackendTest(unittest.TestCase):
    def app(self, backend="mosaik://", **settings):
        app = celery.Celery(backend=backend, broker_transport=TRANSPORT, task_default_queue="b", **settings)
        self.addCleanup(app.close)
        return app

    def test_success_is_final(self):
        app, task = self.app(result_serializer="pickle", accept_content=["pickle"]), celery.uuid()
        app.backend.mark_as_started(task)
        app.backend.mark_as_done(task, {b"\xff"})
        app.backend.mark_as_failure(task, ValueError())
        self.assertEqual(app.AsyncResult(task).get(TIMEOUT), {b"\xff"})

    def test_deleted_results_are_created_again(self):
        app = self.app()
        app.backend.mark_as_done("before", 1)
        net.delete_collection("map", "celery.results")
        app.backend.mark_as_done("after", 2)
        self.assertEqual(app.AsyncResult("after").get(TIMEOUT), 2)

    def test_broker_url(self):
        app = self.app(broker="https://127.0.0.2:1,https://127.0.0.3:1")
        self.assertEqual({app.connection().as_uri(), app.backend.as_uri()}, {"mosaik://127.0.0.2:1,127.0.0.3:1"})
        with self.assertRaisesRegex(ImproperlyConfigured, 'remove "/0"'):
            self.app(broker="mosaik://127.0.0.2:1/0").connection().as_uri()

    def test_several_broker_urls(self):
        urls = ["mosaik://127.0.0.2:1", "mosaik://127.0.0.3:1"]
        for form in (urls, ";".join(urls)):
            app = self.app(broker=form)
            self.assertEqual({app.connection().as_uri(), app.backend.as_uri()}, {"mosaik://127.0.0.2:1,127.0.0.3:1"})
            self.assertIn("mosaik://127.0.0.2:1,127.0.0.3:1", app.bugreport())

    def test_expiry_as_text(self):
        app = self.app(result_expires="3600")
        app.backend.mark_as_done("expiry", 1)
        self.assertEqual(app.AsyncResult("expiry").get(TIMEOUT), 1)

    def test_many_children(self):
        app, task = self.app(), celery.uuid()
        children = [app.AsyncResult(f"{i:04000}") for i in range(1500)]
        request = Context(id=task)
        request.children.extend(children)
        with self.assertLogs("mosaik", "WARNING"):
            app.backend.mark_as_done(task, 1, request)
        self.assertEqual(app.AsyncResult(task).get(TIMEOUT), 1)
        self.assertEqual(app.AsyncResult(task).children, children[:750])

    def test_large_result_keeps_its_children(self):
        app, task = self.app(), celery.uuid()
        request = Context(id=task)
        request.children.append(app.AsyncResult("child"))
        app.backend.mark_as_done(task, "x" * 2_000_000, request)
        self.assertEqual(app.AsyncResult(task).children, request.children)

    def test_oversized_failure_is_recorded(self):
        app, task, large = self.app(), celery.uuid(), "x" * 4_000_000
        self.assertRaisesRegex(EncodeError, "limit", app.backend.mark_as_done, task, large)  # fails the task
        app.backend.mark_as_failure(task, ValueError(large))
        self.assertRaisesRegex(EncodeError, "limit", app.AsyncResult(task).get, TIMEOUT)

    def test_rpc_is_rejected(self):
        self.assertRaisesRegex(ImproperlyConfigured, "rpc://", self.app("rpc://").send_task, "task")

    def test_chord_survives_redeliveries(self):
        app, group, calls = self.app(), celery.uuid(), []

        class Callback(celery.Signature):
            def delay(self, results):
                calls.append(results)
                if len(calls) == 1:
                    raise SystemExit  # The worker dies before it has sent the callback.

        def finish(i):
            request = Context(id=f"{group}-{i}", group=group, group_index=i, chord=Callback("callback", app=app))
            app.backend.mark_as_done(request.id, i, request)

        app.backend.set_chord_size(group, 2)
        finish(1)
        finish(1)
        self.assertEqual(calls, [])
        self.assertRaises(SystemExit, finish, 0)
        for i in (1, 0, 0, 1):
            finish(i)
        self.assertEqual(calls, [[0, 1], [0, 1]])
        self.assertEqual(len(list(net.map("celery.chords").items(group))), 1)


if __name__ == "__main__":
    unittest.main()
