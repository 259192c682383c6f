#include "tests/test.h"

#include <stdio.h>

#include "node/server/host/host_access.h"

static struct config config;
static const struct host_access_client far = {.is_tls = true};
static const struct host_access_client near = {.is_loopback = true};

static int judge(struct host_access_client visitor, const char *path, const char *headers)
{
    char text[512];
    const char *why = "";
    struct host_http_request request;
    (void)snprintf(text, sizeof text, "GET %s HTTP/1.1\r\n%s\r\n\r\n", path, headers);
    EXPECT_EQ(host_http_parse(slice_text(text), &request), OK);
    return host_access_check(&config, &request, visitor, &why);
}

TEST(host_access, other_machines_see_only_health_without_credentials)
{
    config_defaults(&config, "node");
    EXPECT_EQ(judge(near, "/status", ""), 200);
    EXPECT_EQ(judge(far, "/healthz", ""), 200);
    EXPECT_EQ(judge(far, "/readyz?verbose", ""), 200);
    EXPECT_EQ(judge(far, "/readyz/../status", ""), 403);
    EXPECT_EQ(judge(far, "/status", "Authorization: Basic Og=="), 403);
    EXPECT_EQ(judge((struct host_access_client){.is_certified = true}, "/status", ""), 200);
    config.insecure = true;
    EXPECT_EQ(judge(far, "/status", ""), 200);
}

TEST(host_access, password_is_needed_from_everywhere_once_it_is_set)
{
    /* ":p:w", "a:p:w", "ab:p:w" */
    static const char *const right[] = {
        "Authorization: Basic OnA6dw==", "authorization:basic YTpwOnc=",
        "AUTHORIZATION: Basic  YWI6cDp3 ", "Authorization: Bearer p:w"};
    static const char *const wrong[] = {"",
                                        "Authorization: Basic cDp3",
                                        "Authorization: Basic ====",
                                        "Authorization: Bearer",
                                        "Authorization: Bearer p:",
                                        "Authorization: Bearer p:ww",
                                        "Authorization: Digest p:w",
                                        "\r\nAuthorization: Bearer p:w"};
    config_defaults(&config, "node");
    config.insecure = true;
    memcpy(config.http_password, "p:w", 4);
    for (size_t i = 0; i < sizeof right / sizeof right[0]; i++) {
        EXPECT_EQ(judge(far, "/", right[i]), 200);
    }
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        EXPECT_EQ(judge(near, "/", wrong[i]), 401);
    }
}

TEST(host_access, browser_gets_no_page_under_the_name_of_another_site)
{
    config_defaults(&config, "kv.example");
    EXPECT_EQ(judge(near, "/", "User-Agent: Mozilla/5.0\r\nHost: other.example:8379"), 403);
    EXPECT_EQ(judge(near, "/", "Accept-Language: en\r\nHost: 127.0.0.1.other.example"), 403);
    EXPECT_EQ(judge(near, "/", "Accept-Language: en\r\nHost: localhost.other.example"), 403);
    EXPECT_EQ(judge(near, "/", "Accept-Language: en\r\nHost: localhost:8379"), 200);
    EXPECT_EQ(judge(near, "/", "Accept-Language: en\r\nHost: 127.0.0.1:8379"), 200);
    EXPECT_EQ(judge(near, "/", "Accept-Language: en\r\nHost: [::1]:8379"), 200);
    EXPECT_EQ(judge(near, "/", "Accept-Language: en\r\nHost: KV.example"), 200);
    EXPECT_EQ(judge(near, "/metrics", "User-Agent: Prometheus/2\r\nHost: other.example"), 200);
}

TEST(host_access, throttled_address_learns_nothing_from_a_guess)
{
    const struct host_access_client throttled = {.is_throttled = true};
    config_defaults(&config, "node");
    (void)snprintf(config.http_password, sizeof config.http_password, "right");
    EXPECT_EQ(judge(throttled, "/metrics", "Authorization: Bearer wrong"), 429);
    EXPECT_EQ(judge(throttled, "/metrics", "Authorization: Bearer right"), 429);
    EXPECT_EQ(judge(throttled, "/metrics", ""), 401);
    EXPECT_EQ(judge(throttled, "/readyz", "Authorization: Bearer wrong"), 200);
}

TEST(host_access, certificate_of_a_disabled_user_opens_nothing)
{
    const struct host_access_client disabled = {
        .is_loopback = true, .is_tls = true, .is_certified = true, .is_disabled = true};
    config_defaults(&config, "node");
    EXPECT_EQ(judge(disabled, "/metrics", ""), 403);
    EXPECT_EQ(judge(disabled, "/healthz", ""), 200);
    (void)snprintf(config.http_password, sizeof config.http_password, "right");
    EXPECT_EQ(judge(disabled, "/metrics", ""), 401);
    EXPECT_EQ(judge(disabled, "/metrics", "Authorization: Bearer right"), 200);
}
