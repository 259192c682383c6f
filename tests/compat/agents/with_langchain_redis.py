"""langchain-redis, which uses RESP3."""

from common import close, embed, equal
from langchain_core.embeddings import Embeddings
from langchain_core.outputs import Generation
from langchain_redis import RedisCache, RedisChatMessageHistory, RedisVectorStore
from redisvl.query.filter import Tag


class Words(Embeddings):
    def embed_documents(self, texts):
        return [embed(text) for text in texts]

    def embed_query(self, text):
        return embed(text)


def scenario_chat_history(url):
    history = RedisChatMessageHistory("user-1", redis_url=url)
    # If the index exists, this class reads the reply to FT.INFO, and supports only its RESP2 form.
    other = RedisChatMessageHistory("user-2", redis_url=url, protocol=2)
    history.add_user_message("where is my parcel")
    history.add_ai_message("it arrives tomorrow")
    other.add_user_message("another parcel")
    equal([(message.type, message.content) for message in history.messages],
          [("human", "where is my parcel"), ("ai", "it arrives tomorrow")])
    equal([message["content"] for message in history.search_messages("parcel")], ["where is my parcel"])
    history.clear()
    equal((len(history), len(other)), (0, 1))


def scenario_cache(url):
    cache = RedisCache(redis_url=url, ttl=600)
    cache.update("prompt", "model", [Generation(text="first"), Generation(text="zwölf")])
    equal([generation.text for generation in cache.lookup("prompt", "model")], ["first", "zwölf"])
    equal(cache.lookup("prompt", "other model"), None)
    cache.clear()
    equal(cache.lookup("prompt", "model"), None)


def scenario_vector_store(url):
    for storage in ("hash", "json"):
        store = RedisVectorStore(Words(), index_name=f"lc_{storage}", redis_url=url, storage_type=storage,
                                 metadata_schema=[{"name": "kind", "type": "tag"}])
        store.add_texts(["red fox", "red forest owl", "blue whale"], [{"kind": kind} for kind in ("land", "air", "sea")],
                        keys=["fox", "owl", "whale"])
        found = store.similarity_search_with_score("red fox", k=2)
        equal([(document.page_content, document.metadata["kind"]) for document, _ in found],
              [("red fox", "land"), ("red forest owl", "air")])
        close(found[1][1], 1 - 1 / 6 ** 0.5)
        equal([document.page_content for document in store.similarity_search("red fox", filter=Tag("kind") == "sea")],
              ["blue whale"])
        equal([document.page_content for document in store.get_by_ids(["owl", "whale"])], ["red forest owl", "blue whale"])
        equal(store.delete(["fox"]), True)
        equal(store.similarity_search("red fox", k=1)[0].page_content, "red forest owl")
