import assert from "node:assert/strict";
import { Repository, Schema } from "redis-om";

const FIELDS = {
  title: { type: "text" }, year: { type: "number", sortable: true }, studio: { type: "string" },
  genres: { type: "string[]" }, seen: { type: "boolean" }, released: { type: "date" }, place: { type: "point" },
};
const FILMS = [
  ["Star Wars", 1977, "20th Century-Fox", ["space", "war"], -0.27, 51.66],
  ["War and Peace", 1966, "Mosfilm", ["war"], 37.62, 55.75],
  ["Alien", 1979, "20th Century-Fox", ["space"], -0.46, 51.41],
].map(([title, year, studio, genres, longitude, latitude]) =>
  ({ title, year, studio, genres, seen: year > 1970, released: new Date(`${year}-05-25`), place: { longitude, latitude } }));

async function expectYears(search, ...years) {
  assert.deepEqual((await search.sortAscending("year").return.all({ pageSize: 2 })).map((film) => film.year), years);
}

async function run(client, dataStructure) {
  // The library drops the index first, whether it exists or not.
  await new Repository(new Schema("film", { year: FIELDS.year }, { dataStructure }), client).createIndex();
  const films = new Repository(new Schema("film", FIELDS, { dataStructure }), client);
  await films.createIndex();
  for (const film of FILMS) await films.save(`${film.year}`, film);

  const where = (field) => films.search().where(field);
  await expectYears(films.search(), 1966, 1977, 1979);
  await expectYears(where("studio").equals("20th Century-Fox").and("year").gt(1977), 1979);
  await expectYears(where("genres").does.not.contain("war").or("seen").is.false(), 1966, 1979);
  await expectYears(where("released").before(new Date("1978-01-01")), 1966, 1977);
  await expectYears(where("title").matches("war"), 1966, 1977);
  await expectYears(where("title").matches("wars star"), 1977);
  await expectYears(where("title").matchesExactly("wars star"));
  await expectYears(where("title").matches("alian", { fuzzyMatching: true }), 1979);
  await expectYears(where("place").inRadius((circle) => circle.origin(-0.12, 51.5).radius(50).kilometers), 1977, 1979);
  assert.deepEqual(Object.fromEntries(Object.entries(await films.search().return.max("year"))), FILMS[2]);
  await films.remove("1966");
  assert.equal(await films.search().return.count(), 2);
  await films.dropIndex();
  assert.deepEqual(await client.ft._list(), []);
}

export const json = (client) => run(client, "JSON");
export const hash = (client) => run(client, "HASH");
