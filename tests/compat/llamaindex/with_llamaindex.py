"""LlamaIndex's chat store, document store and vector store."""

import redis
from common import close, embed, equal
from llama_index.core.llms import ChatMessage
from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import MetadataFilter, MetadataFilters, VectorStoreQuery
from llama_index.storage.chat_store.redis import RedisChatStore
from llama_index.storage.docstore.redis import RedisDocumentStore
from llama_index.vector_stores.redis import RedisVectorStore

DEFAULT_DIMENSIONS = 1536


def nodes():
    return [TextNode(id_=name, text=text, embedding=embed(text, DEFAULT_DIMENSIONS),
                     relationships={NodeRelationship.SOURCE: RelatedNodeInfo(node_id=source)})
            for name, text, source in [("n-1", "red fox", "doc-1"), ("n-2", "red forest owl", "doc-1"),
                                       ("n-3", "blue whale", "doc-2")]]


def scenario_chat_store(url):
    store = RedisChatStore(redis_url=url, ttl=600)
    store.set_messages("user-1", [ChatMessage(content="one"), ChatMessage(content="three")])
    store.add_message("user-1", ChatMessage(content="two"), idx=1)
    equal([message.content for message in store.get_messages("user-1")], ["one", "two", "three"])
    equal(store.get_keys(), ["user-1"])
    store.delete_messages("user-1")
    equal(store.get_messages("user-1"), [])


def scenario_document_store(url):
    store = RedisDocumentStore.from_redis_client(redis.Redis.from_url(url), namespace="library")
    store.add_documents(nodes())
    equal(store.get_node("n-2").text, "red forest owl")
    equal(sorted(store.docs), ["n-1", "n-2", "n-3"])
    store.delete_ref_doc("doc-1")
    equal(sorted(store.docs), ["n-3"])


def scenario_vector_store(url):
    RedisVectorStore(redis_url=url).add(nodes())
    store = RedisVectorStore(redis_url=url)

    def nearest(**more):
        return store.query(VectorStoreQuery(embed("red fox", DEFAULT_DIMENSIONS), similarity_top_k=2, **more))

    found = nearest()
    equal([(node.node_id, node.text) for node in found.nodes], [("n-1", "red fox"), ("n-2", "red forest owl")])
    close(found.similarities[1], 1 / 6 ** 0.5)
    found = nearest(filters=MetadataFilters(filters=[MetadataFilter(key="doc_id", value="doc-2")]))
    equal([node.node_id for node in found.nodes], ["n-3"])
    store.delete("doc-1")
    equal([node.node_id for node in nearest().nodes], ["n-3"])
    store.delete_index()
    equal(redis.Redis.from_url(url).dbsize(), 0)
