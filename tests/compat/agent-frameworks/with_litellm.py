"""LiteLLM's caches and router. LiteLLM only logs a cache's errors, so each scenario must see a hit."""

import time
import urllib.parse

import litellm
import redis
from common import embed, equal
from litellm.caching.caching import Cache

litellm.telemetry = False


class Words(litellm.CustomLLM):
    def embedding(self, model, input, model_response, **_):
        model_response.data = [{"object": "embedding", "index": 0, "embedding": embed("".join(input))}]
        return model_response


litellm.custom_provider_map = [{"provider": "words", "custom_handler": Words()}]


def ask(prompt, answer):
    """Returns `answer`, unless the cache has an earlier one."""
    response = litellm.completion("openai/gpt-4o-mini", [{"role": "user", "content": prompt}], mock_response=answer)
    return response.choices[0].message.content


def wait_for_keys(url, pattern):
    """LiteLLM writes in the background."""
    with redis.Redis.from_url(url) as client:
        for _ in range(1200):
            if keys := client.keys(pattern):
                return keys
            time.sleep(0.05)
    raise AssertionError(f"no key matches {pattern}")


def scenario_response_cache(url):
    address = urllib.parse.urlsplit(url)
    litellm.cache = Cache(type="redis", host=address.hostname, port=address.port)
    equal(ask("what is france's capital", "Paris"), "Paris")
    wait_for_keys(url, "*")
    equal(ask("what is france's capital", "not cached"), "Paris")
    equal(ask("how tall is everest", "8849 m"), "8849 m")


def scenario_semantic_cache(url):
    def open_cache():
        litellm.cache = Cache(type="redis-semantic", redis_url=url, similarity_threshold=0.8,
                              redis_semantic_cache_embedding_model="words/words")

    open_cache()
    equal(ask("what is france's capital", "Paris"), "Paris")
    wait_for_keys(url, "litellm_semantic_cache_index:*")
    open_cache()
    equal(ask("what is france's capital city", "not cached"), "Paris")
    equal(ask("how tall is everest", "8849 m"), "8849 m")


def scenario_usage_based_routing(url):
    litellm.cache = None
    address = urllib.parse.urlsplit(url)
    models = [{"model_name": "chat", "model_info": {"id": "only"},
               "litellm_params": {"model": "openai/gpt-4o-mini", "mock_response": "hello", "rpm": 100, "tpm": 100000}}]
    router = litellm.Router(models, routing_strategy="usage-based-routing-v2", redis_host=address.hostname,
                            redis_port=address.port)
    response = router.completion("chat", [{"role": "user", "content": "hi"}])
    equal(response.choices[0].message.content, "hello")
    key, = wait_for_keys(url, "only:*:tpm:*")
    with redis.Redis.from_url(url) as client:
        equal(float(client.get(key)), response.usage.total_tokens)
    router.discard()
