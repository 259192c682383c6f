/* Tests of advice.h: the rules and moves that samples lead to. */
#include "client/kvctl/advice.h"

#include <stdarg.h>
#include <stdio.h>

#include "storage/base/mem.h"
#include "storage/base/prng.h"
#include "tests/test.h"

static struct advice_samples samples;
static struct advice_rules advice;
static struct prng prng;

static uint32_t any(uint32_t bound)
{
    return (uint32_t)prng_below(&prng, bound);
}

/* Adds a sample of ten calls, whose keys are separated by spaces. A leading '<' marks a read. */
__attribute__((format(printf, 1, 2))) static void add(const char *format, ...)
{
    char line[512];
    struct slice keys[16];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    struct advice_sample sample = {
        .is_write = line[0] != '<', .calls = 10, .weight = 10, .keys = keys};
    for (const char *at = line + strspn(line, "<"); *at != 0; at += strspn(at, " ")) {
        keys[sample.key_count++] = slice_of(at, strcspn(at, " "));
        at += strcspn(at, " ");
    }
    advice_add(&samples, sample);
}

/* Returns the groups, separated by semicolons, and forgets the samples. */
static const char *proposal_for(const struct slot_rules *rules)
{
    static char text[1024];
    struct buf out = {0};
    advice_rules_propose(&samples, 0, rules, &advice);
    for (uint32_t i = 0; i < advice.group_count; i++) {
        const struct advice_group *group = &advice.groups[i];
        buf_printf(&out, "%s%s%s", i > 0 ? "; " : "", group->name, group->name[0] != 0 ? "=" : "");
        for (uint32_t at = 0; at < group->pattern_count; at++)
            buf_printf(&out, "%s%s", at > 0 ? " " : "", group->patterns[at]);
    }
    buf_u8(&out, 0);
    (void)snprintf(text, sizeof text, "%s", (const char *)out.data);
    buf_close(&out);
    advice_close(&samples);
    prng = prng_seed(0);
    return text;
}

static const char *proposal(void)
{
    return proposal_for(slot_rules_none());
}

static void bullmq(const char *queue, uint32_t count)
{
    for (uint32_t job = 0; job < count; job++) {
        add("%s:wait %s:meta %s:id %s:marker %s:%u", queue, queue, queue, queue, queue, job);
        add("%s:active %s:meta %s:completed %s:%u %s:%u:lock", queue, queue, queue, queue, job,
            queue, job);
        add("%s:marker", queue);
    }
}

static void laravel(const char *queue)
{
    for (uint32_t job = 0; job < 10; job++) {
        add("queues:%s queues:%s:notify", queue, queue);
        add("queues:%s:delayed queues:%s queues:%s:notify", queue, queue, queue);
        add("queues:%s:reserved", queue);
    }
}

static void sidekiq(const char *space, const char *queue)
{
    for (uint32_t job = 0; job < 10; job++) {
        add("%squeues %squeue:%s", space, space, queue);
        add("%sprocesses %shost:17:0a1b2c3d4e5f", space, space);
    }
}

static void celery(const char *queue)
{
    for (uint32_t job = 0; job < 10; job++) {
        add("celery celery\006\0263 celery\006\0266 %s %s\006\0263", queue, queue);
        add("unacked_index unacked");
    }
}

static void cache(const char *prefix, uint32_t size)
{
    for (uint32_t i = 0; i < 100; i++) {
        const uint32_t first = any(size);
        add("%s%u", prefix, any(size));
        add("<%s%u %shome", prefix, any(size), prefix);
        add("%s%u %s%u", prefix, first, prefix, (first + 1 + any(size - 1)) % size);
    }
}

TEST(advice, queues_with_a_common_prefix_get_one_group_each)
{
    bullmq("bull:mail", 10);
    EXPECT_TEXT(proposal(), "bull:*:");
    EXPECT_EQ(advice.before.calls, 200);
    EXPECT_EQ(advice.after.calls, 0);
    EXPECT_TRUE(advice.write_weight > 299 && advice.write_weight < 301);
    bullmq("app:bull:mail", 10);
    bullmq("app:bull:video", 1);
    laravel("default");
    laravel("high");
    EXPECT_TEXT(proposal(), "queues:*:; app:bull:*:");
    EXPECT_EQ(advice.after.calls, 0);
    for (uint32_t id = 0; id < 20; id++)
        add("shop:%u:user:%u:name shop:%u:user:%u", id, id, id, id);
    EXPECT_TEXT(proposal(), "shop:*:user:*:");
    for (uint32_t id = 0; id < 20; id++) add("rq:job:%u rq:queue:default rq:queues", id);
    for (uint32_t id = 0; id < 10; id++) add("rq:job:%u rq:job:%u:dependents", id, id);
    EXPECT_TEXT(proposal(), "rq:");
}

TEST(advice, unrelated_keys_that_are_used_together_get_a_named_group)
{
    sidekiq("", "default");
    sidekiq("", "mail");
    EXPECT_TEXT(proposal(), "queues=queue: queues");
    for (uint32_t worker = 0; worker < 10; worker++) {
        celery("mail");
        add("<celery@w%u.pidbox celery@w%u.pidbox\006\0263", worker, worker);
        add("celeryev.w%u", worker);
    }
    EXPECT_TEXT(proposal(), "mail=celery mail; unacked");
    EXPECT_EQ(advice.after.calls, 0);
    sidekiq("", "default");
    laravel("default");
    EXPECT_TEXT(proposal(), "queues:*:; queues=queue: queues");
}

TEST(advice, a_cache_stays_spread)
{
    const char *const prefixes[] = {"cache:", "cache:page:", ":1:page:", "page", "app:prod:cache:"};
    for (uint32_t i = 0; i < 5; i++) {
        cache(prefixes[i], 100000);
        EXPECT_TEXT(proposal(), "");
        cache(prefixes[i], 12);
        EXPECT_TEXT(proposal(), "");
        cache(prefixes[i], 1000);
        bullmq("bull:mail", 3);
        EXPECT_TEXT(proposal(), "bull:*:");
        EXPECT_EQ(advice.after.sample_count, 200);
    }
    for (uint32_t id = 0; id < 50; id++) add("app:prod:total app:prod:session:%u", id);
    EXPECT_TEXT(proposal(), "");
    cache("app:prod:cache:", 1000);
    for (uint32_t job = 0; job < 10; job++) add("app:prod:queues app:prod:queue:default");
    EXPECT_TEXT(proposal(), "app:prod:queues=app:prod:queue: app:prod:queues");
    celery("mail");
    for (uint32_t id = 0; id < 20; id++) add("celery-task-meta-%08x-4e5f", any(UINT32_MAX));
    EXPECT_TEXT(proposal(), "celery-task-meta-*; mail=celery mail; unacked");
    for (uint32_t id = 0; id < 20; id++) add("a b");
    for (uint32_t id = 0; id < 20; id++) add("a%u", id);
    EXPECT_TEXT(proposal(), "");
}

TEST(advice, nothing_is_proposed_without_evidence_or_effect)
{
    EXPECT_TEXT(proposal(), "");
    EXPECT_EQ(advice.sample_count, 0);
    bullmq("bull:mail", 1);
    EXPECT_TEXT(proposal(), "");
    bullmq("bull:{mail}", 10);
    EXPECT_TEXT(proposal(), "");
    EXPECT_EQ(advice.before.calls, 0);
    bullmq("it's:mail", 10);
    EXPECT_NE(strcmp(proposal(), "it's:*:"), 0);
    for (uint32_t i = 0; i < 10; i++) add("-x \033[2J *");
    EXPECT_TEXT(proposal(), "");
}

TEST(advice, existing_rules_are_extended_and_never_replaced)
{
    struct slot_rules rules = {0};
    (void)slot_rules_add(&rules, slice_text("bull:*:"), slice_text(""), true);
    (void)slot_rules_add(&rules, slice_text("celery"), slice_text("jobs"), false);
    (void)slot_rules_add(&rules, slice_text("unacked"), slice_text("jobs"), false);
    celery("mail");
    EXPECT_TEXT(proposal_for(&rules), "jobs=mail");
    bullmq("bull:mail", 10);
    EXPECT_NE(strcmp(proposal_for(&rules), "bull:*:"), 0);
}

static struct advice_layout *three_shards(void)
{
    struct advice_layout *layout = mem_zero(sizeof *layout);
    layout->is_split[0] = true;
    for (uint32_t slot = 0; slot < SLOT_COUNT; slot++)
        layout->owners[0][slot] = (uint8_t)(1 + slot % 3);
    (void)slot_rules_add(&layout->rules[0], slice_text("bull:*:"), slice_text(""), false);
    return layout;
}

TEST(advice, busy_groups_move_apart_and_then_stay)
{
    static const char *const queues[] = {"bull:a", "bull:b", "bull:c"};
    struct advice_layout *layout = three_shards();
    struct advice_slot moves[ADVICE_MOVES_MAX];
    EXPECT_EQ(advice_load_plan(&samples, layout, moves), 0);
    cache("cache:", 100000);
    EXPECT_EQ(advice_load_plan(&samples, layout, moves), 0);
    for (uint32_t i = 0; i < 3; i++) {
        bullmq(queues[i], 20 + 2 * i);
        layout->owners[0][slot_rules_place(&layout->rules[0], slice_text(queues[i]))] = 2;
    }
    EXPECT_EQ(advice_load_plan(&samples, layout, moves), 2);
    EXPECT_TEXT(moves[0].label, "the group bull:c:...");
    EXPECT_EQ(moves[0].to * moves[1].to, 3); /* Shard 0 has no part of the database. */
    for (uint32_t i = 0; i < 2; i++) layout->owners[0][moves[i].slot] = (uint8_t)moves[i].to;
    EXPECT_EQ(advice_load_plan(&samples, layout, moves), 0);
    EXPECT_FALSE(advice_load_dominant(&samples, layout, moves));
    advice_close(&samples);
    mem_free(layout);
}

TEST(advice, a_dominant_key_is_named_and_does_not_move)
{
    struct advice_layout *layout = three_shards();
    struct advice_slot moves[ADVICE_MOVES_MAX];
    for (uint32_t i = 0; i < 1000; i++) {
        if (i == 100) EXPECT_FALSE(advice_load_dominant(&samples, layout, moves));
        add("hot\033");
    }
    cache("cache:", 100000);
    EXPECT_EQ(advice_load_plan(&samples, layout, moves), 0);
    EXPECT_TRUE(advice_load_dominant(&samples, layout, moves));
    EXPECT_TEXT(moves[0].label, "the key hot?");
    advice_close(&samples);
    mem_free(layout);
}
