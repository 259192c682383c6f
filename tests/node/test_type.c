#include "node/types/type.h"

#include "node/types/rdb.h"
#include "tests/test.h"

TEST(type, every_type_has_a_row_and_is_found_by_name)
{
    for (enum key_type type = 0; type < KEY_TYPES; type++) {
        const struct type *row = &type_table[type];
        EXPECT_EQ(type_find(slice_text(row->name)), key_type_visible(type));
        EXPECT_TRUE(row->event_class != 0);
        EXPECT_EQ(row->encoding == NULL, type == KEY_STRING);
    }
    EXPECT_EQ(type_find(slice_text("ZSet")), KEY_ZSET);
    EXPECT_EQ(type_find(slice_text("none")), KEY_TYPES);
}

TEST(type, rdb_code_is_read_back_as_the_same_type)
{
    const struct rdb_scratch room = {0};
    for (enum key_type type = 0; type < KEY_TYPES; type++) {
        if (type == KEY_STREAM) continue;
        const char *body = type == KEY_JSON ? "\x81\x45\xe2\x52\x38\xdf\x91\x2c\3" : "\1a";
        if (type == KEY_BLOOM) body = "\x81\x30\x16\xe5\xa2\x89\xbe\xf8\4";
        const struct rdb_value value = {
            .code = type_table[type].rdb_code, .version = 6, .body = slice_text(body)};
        struct rdb_reader reader;
        rdb_read_begin(&reader, &value, &room);
        EXPECT_EQ(reader.type, key_type_visible(type));
    }
}
