import assert from "node:assert/strict";
import { Annotation, Command, START, StateGraph, interrupt } from "@langchain/langgraph";
import { RedisSaver } from "@langchain/langgraph-checkpoint-redis";
import { ShallowRedisSaver } from "@langchain/langgraph-checkpoint-redis/shallow";
import { RedisStore } from "@langchain/langgraph-checkpoint-redis/store";
import { DIMENSIONS, embeddings } from "./embeddings.js";

const thread = (id) => ({ configurable: { thread_id: id }, durability: "sync" });

function compile(checkpointer) {
  return new StateGraph(Annotation.Root({ steps: Annotation({ reducer: (a, b) => a.concat(b), default: () => [] }) }))
    .addNode("draft", () => ({ steps: ["draft"] }))
    .addNode("review", () => ({ steps: [interrupt("Publish?")] }))
    .addEdge(START, "draft")
    .addEdge("draft", "review")
    .compile({ checkpointer });
}

// Returns the number of checkpoints that the thread has left.
async function interruptAndResume(Saver, client) {
  for (const id of ["user-1", "user-2"]) await compile(new Saver(client)).invoke({ steps: [id] }, thread(id));
  const saver = new Saver(client);
  const state = await compile(saver).invoke(new Command({ resume: "yes" }), thread("user-1"));
  assert.deepEqual(state.steps, ["user-1", "draft", "yes"]);
  let count = 0;
  for await (const checkpoint of saver.list(thread("user-1"))) {
    assert.equal(checkpoint.config.configurable.thread_id, "user-1");
    count++;
  }
  await saver.deleteThread("user-1");
  assert.equal(await saver.getTuple(thread("user-1")), undefined);
  assert.deepEqual((await compile(saver).getState(thread("user-2"))).next, ["review"]);
  return count;
}

export async function checkpointer(client) {
  assert.equal(await interruptAndResume(RedisSaver, client), 4);
}

export async function shallowCheckpointer(client) {
  assert.equal(await interruptAndResume(ShallowRedisSaver, client), 1);
}

export async function store(client) {
  const memory = new RedisStore(client, { index: { dims: DIMENSIONS, embed: embeddings } });
  assert.equal(await memory.get(["notes"], "fox"), null, "the library must recognize a missing index");
  await memory.setup();
  await memory.setup();
  await memory.put(["notes", "u-1"], "fox", { text: "red fox" });
  await memory.put(["notes", "u-1"], "whale", { text: "blue whale" });
  for (const text of ["old", "new"]) await memory.put(["acme/web"], "fox", { text });
  assert.deepEqual((await memory.get(["acme/web"], "fox")).value, { text: "new" });
  assert.deepEqual((await memory.search(["notes"], { query: "whale" })).map((item) => item.key), ["whale", "fox"]);
  assert.deepEqual(await memory.listNamespaces(), [["acme/web"], ["notes", "u-1"]]);
  await memory.delete(["notes", "u-1"], "fox");
  assert.deepEqual((await memory.search(["notes"])).map((item) => item.key), ["whale"]);
}
