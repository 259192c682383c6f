import assert from "node:assert/strict";
import { FluentRedisVectorStore, Geo, Num, RedisVectorStore, Tag } from "@langchain/redis";
import { embeddings } from "./embeddings.js";

const DOCUMENTS = [
  { pageContent: "red fox", metadata: { kind: "wild-animal", legs: 4, place: [13.4, 52.5] } },
  { pageContent: "red hen", metadata: { kind: "farm animal", legs: 2, place: [13.1, 52.4] } },
  { pageContent: "blue whale", metadata: { kind: "wild-animal", legs: 0, place: [-30, 40] } },
];
const texts = (documents) => documents.map((document) => document.pageContent);

export async function vectorStore(redisClient) {
  const store = new RedisVectorStore(embeddings, { redisClient, indexName: "notes" });
  // The library numbers its keys by the count in FT.INFO, so a stale one overwrites documents.
  for (const document of DOCUMENTS) await store.addDocuments([document]);
  assert.equal(await redisClient.dbSize(), 3);
  const found = await store.similaritySearchWithScore("red fox", 2);
  assert.deepEqual(found.map(([document, distance]) => [document.metadata, Math.round(100 * Math.abs(distance))]),
    [[DOCUMENTS[0].metadata, 0], [DOCUMENTS[1].metadata, 50]]);
  await store.delete({ deleteAll: true });
  assert.equal(await store.checkIndexExists(), false);
  assert.equal(await redisClient.dbSize(), 0);
}

export async function filters(redisClient) {
  const customSchema = [{ name: "kind", type: "tag" }, { name: "legs", type: "numeric" }, { name: "place", type: "geo" }];
  const store = new FluentRedisVectorStore(embeddings, { redisClient, indexName: "notes", customSchema });
  await store.addDocuments(DOCUMENTS);
  const find = async (filter) => texts(await store.similaritySearch("red fox", 3, filter));
  assert.deepEqual(await find(Tag("kind").eq("wild-animal")), ["red fox", "blue whale"]);
  assert.deepEqual(await find(Tag("kind").eq("wild-animal").and(Num("legs").lt(4))), ["blue whale"]);
  assert.deepEqual(await find(Geo("place").within(13.4, 52.5, 50, "km")), ["red fox", "red hen"]);
}
