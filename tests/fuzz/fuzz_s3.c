/* fuzz_s3.c - any bytes as a reply of S3 or of a credential provider, and as an AWS config file. */
#include "client/kvctl/backup/object_store.h"
#include "client/kvctl/backup/s3_credentials.h"
#include "client/kvctl/backup/s3_profile.h"
#include "client/kvctl/backup/s3_xml.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice input = slice_of(data, size);
    struct buf infos = {0};
    char continuation[S3_CONTINUATION_SIZE];
    if (!s3_xml_listing(input, "p/", &infos, continuation)) CHECK(infos.size == 0);
    for (uint64_t at = 0; at < infos.size; at += sizeof(struct object_info)) {
        const struct object_info *info = (const void *)(infos.data + at);
        CHECK(object_store_is_name(info->name));
    }
    buf_close(&infos);

    char code[16];
    s3_xml_text(input, "/Error/Code", code, sizeof code);
    CHECK(strpbrk(code, "\r\n\033") == NULL);

    static struct s3_credentials credentials;
    if (s3_credentials_parse_json(input, &credentials)) {
        CHECK(strpbrk(credentials.access_key, "\r\n") == NULL);
        CHECK(strpbrk(credentials.token, "\r\n") == NULL);
    }

    struct s3_profile profile = {.name = slice_text("default")};
    buf_append(&profile.files[S3_CONFIG_FILE], data, size);
    const struct slice value = s3_profile_get(&profile, NULL, "s3.endpoint_url");
    if (value.size > 0) CHECK(memchr(value.data, '\n', value.size) == NULL);
    s3_profile_close(&profile);
    return 0;
}
