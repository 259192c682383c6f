"""LangGraph's checkpointers, store and node cache, and its checkpointer conformance suite."""

import operator
from typing import Annotated, TypedDict

import redis
from common import DIMENSIONS, close, embed, equal
from langgraph.cache.redis import RedisCache
from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.checkpoint.redis import AsyncRedisSaver, RedisSaver, ShallowRedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from langgraph.types import CachePolicy, Command, interrupt

# The suite has 15 more, for two optional methods that the library lacks.
CONFORMANCE_TEST_COUNT = 66
# Conformance tests that langgraph-checkpoint-redis 0.5.2 fails whatever the server replies, with their messages.
LIBRARY_FAILURES = {
    # The query has no filter for the root namespace.
    "test_list_by_namespace": "",
    "test_list_multiple_namespaces": "Expected 1 root checkpoint, got 3",
    "test_prune_keep_latest_across_namespaces": "",
    # The query has no filter for `before` unless the checkpoint ID is a ULID. LangGraph's are UUIDs.
    "test_list_before": "",
    "test_list_limit_plus_before": "",
    # The library rejects the arguments without sending a command.
    "test_list_metadata_custom_keys": "Unsupported filter key: score",
    "test_prune_empty_list_noop": "``thread_ids`` must be a non-empty sequence",
}


class State(TypedDict):
    log: Annotated[list[str], operator.add]


def thread(name):
    return {"configurable": {"thread_id": name}}


def interrupt_and_resume(kind, url):
    """Runs a graph in two threads up to an interrupt, and finishes one of them through a new checkpointer."""
    builder = StateGraph(State).add_sequence([
        ("plan", lambda state: {"log": ['a "plan" for café']}),
        ("ask", lambda state: {"log": [interrupt("proceed?")]}),
        ("act", lambda state: {"log": ["done"]})]).add_edge(START, "plan")
    with kind.from_conn_string(url) as saver:
        saver.setup()
        for name in ("user-1", "user-2"):
            result = builder.compile(saver).invoke({"log": [name]}, thread(name), durability="sync")
            equal(result["__interrupt__"][0].value, "proceed?")
    with kind.from_conn_string(url) as saver:
        saver.setup()
        graph = builder.compile(saver)
        equal(graph.invoke(Command(resume="yes"), thread("user-1"), durability="sync"),
              {"log": ["user-1", 'a "plan" for café', "yes", "done"]})
        equal(graph.get_state(thread("user-2")).next, ("ask",))
    return builder


def scenario_saver(url):
    builder = interrupt_and_resume(RedisSaver, url)
    with RedisSaver.from_conn_string(url) as saver:
        saver.setup()
        history = list(builder.compile(saver).get_state_history(thread("user-1")))
        equal([state.metadata["step"] for state in history], [3, 2, 1, 0, -1])
        equal([len(state.values["log"]) for state in history], [4, 3, 2, 1, 0])
        equal([item.metadata["step"] for item in saver.list(thread("user-1"), limit=2)], [3, 2])
        equal(len(list(saver.list(None, filter={"source": "input"}))), 2)
        saver.delete_thread("user-1")
        equal({item.config["configurable"]["thread_id"] for item in saver.list(None)}, {"user-2"})


def scenario_shallow_saver(url):
    interrupt_and_resume(ShallowRedisSaver, url)
    with ShallowRedisSaver.from_conn_string(url) as saver:
        saver.setup()
        equal([item.metadata["step"] for item in saver.list(thread("user-1"))], [3])
        saver.delete_thread("user-1")
        equal(saver.get_tuple(thread("user-1")), None)
        equal(len(list(saver.list(thread("user-2")))), 1)


def scenario_store(url):
    index = {"dims": DIMENSIONS, "embed": lambda texts: [embed(text) for text in texts], "fields": ["text"]}
    ann, bob = ("mem", "u-1"), ("mem", "u-2")
    with RedisStore.from_conn_string(url, index=index) as store:
        store.setup()
        store.put(ann, "drink", {"text": "likes black coffee"})
        store.put(ann, "drink", {"text": "likes green tea"})
        store.put(ann, "pet-1", {"text": "owns green parrot"})
        store.put(bob, "drink", {"text": "green tea"})
        equal(store.get(ann, "drink").value, {"text": "likes green tea"})
        equal(sorted(item.key for item in store.search(ann)), ["drink", "pet-1"])
        equal(store.list_namespaces(prefix=("mem",)), [ann, bob])
        found = store.search(("mem",), query="green tea", limit=2)
        equal([(item.namespace, item.key) for item in found], [(bob, "drink"), (ann, "drink")])
        close(found[1].score, 2 / 6 ** 0.5)
        store.delete(ann, "drink")
        equal(store.get(ann, "drink"), None)
        equal([item.key for item in store.search(ann, query="green tea")], ["pet-1"])


def scenario_node_cache(url):
    calls = []

    def expensive(state):
        calls.append(state["log"][0])
        return {"log": ["result"]}

    builder = StateGraph(State).add_node(expensive, cache_policy=CachePolicy(ttl=600)).add_edge(START, "expensive")
    with redis.Redis.from_url(url) as client:
        graph = builder.compile(cache=RedisCache(client))
        for word in "aab":
            equal(graph.invoke({"log": [word]}), {"log": [word, "result"]})
        graph.clear_cache()
        graph.invoke({"log": ["a"]})
    equal(calls, ["a", "b", "a"])


async def scenario_conformance(url):
    @checkpointer_test(name="AsyncRedisSaver")
    async def checkpointer():
        async with AsyncRedisSaver.from_conn_string(url) as saver:
            yield saver

    results = (await validate(checkpointer)).results.values()
    failures = dict(failure.split(": ", 1) for result in results for failure in result.failures)
    equal(failures, LIBRARY_FAILURES)
    equal(sum(result.tests_passed for result in results), CONFORMANCE_TEST_COUNT - len(LIBRARY_FAILURES))
