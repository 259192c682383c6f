"""redisvl's index and its extensions. Opening an extension again compares its schema with the reply to FT.INFO."""

from common import DIMENSIONS, close, embed, equal
from redisvl.extensions.cache.embeddings import EmbeddingsCache
from redisvl.extensions.cache.llm import SemanticCache
from redisvl.extensions.message_history import MessageHistory
from redisvl.extensions.router import Route, SemanticRouter
from redisvl.index import SearchIndex
from redisvl.query import CountQuery, FilterQuery, TextQuery, VectorQuery, VectorRangeQuery
from redisvl.query.filter import Num, Tag, Text
from redisvl.redis.utils import array_to_buffer
from redisvl.utils.vectorize import CustomVectorizer

VECTORIZER = CustomVectorizer(lambda text, **_: embed(text))


def scenario_embeddings_cache(url):
    cache = EmbeddingsCache(name="embeddings", redis_url=url, ttl=600)
    cache.set("red fox", "model", [0.5, 0.25], metadata={"page": 1})
    entry = cache.get("red fox", "model")
    equal((entry["embedding"], entry["metadata"]), ([0.5, 0.25], {"page": 1}))
    equal(cache.get("red fox", "other model"), None)
    cache.clear()
    equal(cache.get("red fox", "model"), None)


def scenario_search_index(url):
    index = SearchIndex.from_dict({
        "index": {"name": "books", "prefix": "book"},
        "fields": [{"name": "kind", "type": "tag"}, {"name": "year", "type": "numeric"}, {"name": "body", "type": "text"},
                   {"name": "v", "type": "vector",
                    "attrs": {"dims": DIMENSIONS, "algorithm": "flat", "distance_metric": "cosine"}}]}, redis_url=url)
    index.create()
    books = [("a", "sci-fi", 1999, "red fox"), ("b", "sci-fi", 2005, "red forest owl"), ("c", "poem", 2010, "blue whale"),
             ("d", "poem", 2000, "quick red fox jumps")]
    index.load([{"name": name, "kind": kind, "year": year, "body": body, "v": array_to_buffer(embed(body), "float32")}
                for name, kind, year, body in books], id_field="name")

    def names(query):
        return "".join(hit["id"].removeprefix("book:") for hit in index.query(query))

    def by_year(expression):
        return names(FilterQuery(expression, return_fields=["year"], sort_by="year"))

    equal(by_year(Tag("kind") == "sci-fi"), "ab")
    equal(by_year(Num("year") > 2000), "bc")
    equal(by_year((Tag("kind") != "poem") | (Num("year") == 2010)), "abc")
    equal(by_year(Text("body") % "fo*"), "adb")
    equal(by_year(Text("body") == "fox jumps"), "d")
    equal(index.query(CountQuery(Tag("kind") == "poem")), 2)
    equal(names(VectorQuery(embed("red fox"), "v", num_results=3)), "adb")
    equal(names(VectorRangeQuery(embed("red fox"), "v", distance_threshold=0.5)), "ad")
    nearest, = index.query(VectorQuery(embed("red fox"), "v", ["body"], Tag("kind") == "poem", num_results=1))
    equal(nearest["body"], "quick red fox jumps")
    close(nearest["vector_distance"], 1 - 2 / 8 ** 0.5)
    ranked = index.query(TextQuery("red fox", "body", return_fields=["year"], stopwords=None))
    equal([hit["year"] for hit in ranked], ["1999", "2000", "2005"])
    assert ranked[0]["score"] > ranked[1]["score"] > ranked[2]["score"] > 0, ranked

    equal(SearchIndex.from_existing("books", redis_url=url).schema.to_dict(), index.schema.to_dict())
    equal(int(index.info()["num_docs"]), 4)
    index.delete(drop=True)
    equal((index.exists(), index.client.dbsize()), (False, 0))


def scenario_semantic_cache(url):
    def opened():
        return SemanticCache(vectorizer=VECTORIZER, redis_url=url, distance_threshold=0.2, ttl=600,
                             filterable_fields=[{"name": "user", "type": "tag"}])

    opened().store("what is france's capital", "Paris", metadata={"model": "m"}, filters={"user": "u-1"})
    cache = opened()
    cache.store("how tall is everest", "8849 m", filters={"user": "u-2"})
    hit, = cache.check("what is france's capital city")
    equal((hit["response"], hit["metadata"]), ("Paris", {"model": "m"}))
    close(hit["vector_distance"], 1 - 4 / 20 ** 0.5)
    equal(cache.check("what is love"), [])
    equal(cache.check("how tall is everest", filter_expression=Tag("user") == "u-1"), [])
    equal(len(cache.check("how tall is everest", filter_expression=Tag("user") == "u-2")), 1)
    cache.clear()
    equal(cache.check("how tall is everest"), [])


def scenario_message_history(url):
    history = MessageHistory("chat", session_tag="s-1", redis_url=url)
    for number in range(5):
        history.add_message({"role": "user", "content": f"message {number}"})
    other = MessageHistory("chat", session_tag="s-2", redis_url=url)
    other.add_message({"role": "user", "content": "elsewhere"})
    equal(history.get_recent(top_k=3, as_text=True), ["message 2", "message 3", "message 4"])
    history.drop()
    equal(history.get_recent(top_k=1, as_text=True), ["message 3"])
    equal(other.messages, [{"role": "user", "content": "elsewhere"}])
    history.clear()
    equal(history.messages, [])


def scenario_semantic_router(url):
    routes = [Route(name="Weather", references=["rain today", "sunny today"], distance_threshold=0.6),
              Route(name="sport", references=["football today"], distance_threshold=0.3)]
    SemanticRouter("router", routes, vectorizer=VECTORIZER, redis_url=url)
    router = SemanticRouter("router", routes, vectorizer=VECTORIZER, redis_url=url)
    match = router("rain today")
    equal(match.name, "Weather")
    close(match.distance, (0 + 0.5) / 2)
    equal([match.name for match in router.route_many("rain today", max_k=2)], ["Weather"])
    equal([match.name for match in router.route_many("football today", max_k=2)], ["sport", "Weather"])
    equal(router("blue whale").name, None)
    router.remove_route("sport")
    equal(router("football today").name, "Weather")
    router.delete()
