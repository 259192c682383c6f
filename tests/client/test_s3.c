/* The parts of the S3 client that make no connection. tests/cluster/test_s3.py tests the others. */
#include "client/kvctl/backup/s3.h"

#include "client/kvctl/backup/s3_process.h"
#include "client/kvctl/backup/s3_sign.h"
#include "client/kvctl/backup/s3_xml.h"
#include "tests/client/scratch.h"

static char message[ERR_MESSAGE_SIZE];
static struct s3_config config;

static void setup(void)
{
    scratch_enter();
    EXPECT_EQ(clearenv(), 0);
    EXPECT_EQ(setenv("HOME", scratch_path, 1), 0);
}

static void expect_location(const char *location, const char *option, const char *expected)
{
    char text[2048];
    const struct s3_http_url *url = &config.endpoint;
    EXPECT_EQ(s3_config_load(location, option, &config, message), OK);
    (void)snprintf(text, sizeof text, "%s://%s%s%s%s%s/%s", url->is_https ? "https" : "http",
                   url->host, url->port, url->path, config.is_path_style ? "/" : "",
                   config.is_path_style ? config.bucket : "", config.prefix);
    EXPECT_TEXT(text, expected);
}

TEST(s3, signature_matches_the_example_in_the_api_reference)
{
    const struct s3_credentials credentials = {
        .access_key = "AKIAIOSFODNN7EXAMPLE",
        .secret_key = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"};
    char sha256[S3_SHA256_SIZE];
    struct buf headers = {0};
    s3_sha256(slice_text(""), sha256);
    const struct s3_signing request = {.method = "GET",
                                       .host = "examplebucket.s3.amazonaws.com",
                                       .path = slice_text("/"),
                                       .query = slice_text("max-keys=2&prefix=J"),
                                       .sha256 = sha256,
                                       .md5 = "",
                                       .region = "us-east-1",
                                       .time = 1369353600};
    s3_sign(&request, &credentials, &headers);
    buf_u8(&headers, 0);
    EXPECT_CONTAINS((const char *)headers.data,
                    "=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7\n");
    buf_close(&headers);
}

TEST(s3, default_endpoint_depends_on_the_region_and_the_bucket)
{
    setup();
    expect_location("b", NULL, "https://b.s3.us-east-1.amazonaws.com/");
    setenv("AWS_DEFAULT_REGION", "cn-north-1", 1);
    expect_location("b//p//q/", "", "https://b.s3.cn-north-1.amazonaws.com.cn/p/q/");
    setenv("AWS_REGION", "eu-west-1\r", 1);
    expect_location("a.b/p", NULL, "https://s3.eu-west-1.amazonaws.com/a.b/p/");
    EXPECT_TEXT(config.sts_url, "https://sts.eu-west-1.amazonaws.com");
    scratch_leave();
}

TEST(s3, option_overrides_environment_which_overrides_profile)
{
    setup();
    shell("mkdir .aws");
    write_file(".aws/config",
               slice_text("[default]\n"
                          "s3 =\n  addressing_style = virtual\n  region = nested\n"
                          "endpoint_url = http://default.invalid # comment\n"
                          "[profile \"a b\"]\n  region = 'auto'\n  services = x\n"
                          "[services x]\ns3 =\n  endpoint_url = http://s3.invalid\n"));
    expect_location("b/p", NULL, "http://b.default.invalid/p/");
    EXPECT_TEXT(config.region, "us-east-1");
    setenv("AWS_PROFILE", "a b", 1);
    expect_location("b/p", NULL, "http://s3.invalid/b/p/");
    EXPECT_TEXT(config.region, "auto");
    setenv("AWS_ENDPOINT_URL", "https://all.invalid:443/", 1);
    expect_location("b/p", NULL, "https://all.invalid/b/p/");
    setenv("AWS_ENDPOINT_URL_S3", "http://[::1]:9000", 1);
    expect_location("b/p", NULL, "http://[::1]:9000/b/p/");
    expect_location("b/p", " HTTP://localhost/v1/s3/ ", "http://localhost/v1/s3/b/p/");
    scratch_leave();
}

TEST(s3, a_profile_with_colons_selects_fips_and_dual_stack_endpoints)
{
    setup();
    shell("mkdir .aws");
    write_file(".aws/config",
               slice_text("[profile x]\nregion: us-west-2\nuse_fips_endpoint = true\n"));
    setenv("AWS_DEFAULT_PROFILE", "x", 1);
    setenv("AWS_USE_DUALSTACK_ENDPOINT", "True", 1);
    expect_location("b/p", NULL, "https://b.s3-fips.dualstack.us-west-2.amazonaws.com/p/");
    EXPECT_TEXT(config.sts_url, "https://sts-fips.us-west-2.amazonaws.com");
    unsetenv("AWS_DEFAULT_PROFILE");
    unsetenv("AWS_USE_DUALSTACK_ENDPOINT");
    scratch_leave();
}

TEST(s3, bad_settings_are_rejected_without_printing_secrets)
{
    const char *locations[] = {"",       "/p", "key:hidden@b/p", "host:9000/b",
                               "b/../c", "..", "b/p?region=x"};
    const char *endpoints[] = {"localhost:9000", "ftp://localhost", "http://key:hidden@localhost",
                               "http://localhost/?a", "http://local\nhost"};
    const char *variables[][2] = {
        {"AWS_REGION", "a.invalid/"}, {"KVCTL_S3_TIMEOUT", "30"}, {"AWS_MAX_ATTEMPTS", "0"}};
    setup();
    for (size_t i = 0; i < sizeof locations / sizeof locations[0]; i++) {
        EXPECT_EQ(s3_config_load(locations[i], NULL, &config, message), ERR_INVALID);
        EXPECT_TRUE(strstr(message, "hidden") == NULL);
    }
    for (size_t i = 0; i < sizeof endpoints / sizeof endpoints[0]; i++) {
        EXPECT_EQ(s3_config_load("b", endpoints[i], &config, message), ERR_INVALID);
        EXPECT_TRUE(strstr(message, "hidden") == NULL);
    }
    for (size_t i = 0; i < sizeof variables / sizeof variables[0]; i++) {
        setenv(variables[i][0], variables[i][1], 1);
        EXPECT_EQ(s3_config_load("b", NULL, &config, message), ERR_INVALID);
        EXPECT_CONTAINS(message, variables[i][0]);
        unsetenv(variables[i][0]);
    }
    scratch_leave();
}

TEST(s3, remote_container_endpoint_requires_tls)
{
    EXPECT_TRUE(s3_credentials_is_container_url(&(struct s3_http_url){.host = "127.0.0.2"}));
    struct s3_http_url url = {.host = "127.0.0.1.invalid"};
    EXPECT_FALSE(s3_credentials_is_container_url(&url));
    url.is_https = true;
    EXPECT_TRUE(s3_credentials_is_container_url(&url));
}

TEST(s3, incomplete_listings_are_rejected)
{
    const char *pages[] = {
        "",
        "<R/>",
        "<R><IsTruncated>false</IsTruncated>",
        "<R><IsTruncated>true</IsTruncated></R>",
        "<R><IsTruncated>false</IsTruncated><Contents><Key>a</Key></Contents></R>",
        "<!DOCTYPE R [<!ENTITY e 'false'>]><R><IsTruncated>&e;</IsTruncated></R>",
    };
    char continuation[S3_CONTINUATION_SIZE];
    struct buf infos = {0};
    for (size_t i = 0; i < sizeof pages / sizeof pages[0]; i++)
        EXPECT_FALSE(s3_xml_listing(slice_text(pages[i]), "", &infos, continuation));
    EXPECT_TRUE(s3_xml_listing(slice_text("<R><IsTruncated>false</IsTruncated></R>"), "", &infos,
                               continuation));
}

TEST(s3, credential_process_is_bounded_in_time_and_output)
{
    struct buf output = {0};
    EXPECT_TEXT(s3_process_run("exec sleep 100", 50, &output), "the command timed out");
    EXPECT_TEXT(s3_process_run("exec yes", 100000, &output), "the output is too large");
    buf_close(&output);
}
