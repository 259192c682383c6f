/* cmd_script_lock.c - the scripts of lock libraries, without Lua.
 *
 * They are known by the SHA-1 of their text, and what each of them does is done natively, which is faster. */
#include "node/commands/access.h"
#include "node/commands/cmd_tracking.h"
#include "node/shard/shard.h"
#include "node/transactions/cmd_script.h"
#include "node/transactions/planner.h"

/* What the scripts do; "own" is a key whose value is the first argument. */
enum op {
    OP_DELETE_OWN,  /* every own key goes: how many */
    OP_DELETE_TELL, /* the same of one key; -1 when it does not exist */
    OP_EXPIRE_OWN,  /* an own key gets so many milliseconds: 1, else 0 */
    OP_EXTEND_OWN, /* the same, added to what it had if the third argument is 0; only if it had any */
    OP_RENEW_OWN,     /* as OP_EXPIRE_OWN, but an end that is not ahead changes nothing */
    OP_PROLONG_OWN,   /* as OP_EXTEND_OWN, but an end that is not ahead changes nothing */
    OP_EXPIRE_OR_SET, /* as OP_EXPIRE_OWN; a key that does not exist is set */
    OP_SET_ABSENT,    /* all keys, if none exists, for so many milliseconds: how many */
    OP_SET_OWN,       /* all keys again, if all are own: how many */
    OP_SET_OWN_OR_NEW, /* a key if it is own, or if it does not exist and the third argument is yes: OK */
    OP_SET_NEW,        /* a key if it does not exist: OK */
    OP_VALUE_AND_TTL, /* both of a key */
    OP_OBTAIN,        /* all keys, if none exists or all begin as the first argument does: OK */
    OP_REFRESH_ALL,   /* all keys get so many milliseconds if all are own: OK */
    OP_DELETE_ALL,    /* all keys go if all are own: OK */
    OP_SHORTEST_TTL,  /* of all keys if all are own; 0 when none has any */
    OP_TTL_OWN,       /* of an own key; -3 of any other */
    OP_TTL_LEFT,      /* the same; 0 of any other, and when it has none */
    OP_COUNT,
};

static const struct {
    bool is_many; /* takes any number of keys, else one */
    bool is_read;
    bool adds; /* may add keys */
    uint8_t arg_count;
} ops[OP_COUNT] = {
    [OP_DELETE_OWN] = {true, false, false, 1},    [OP_DELETE_TELL] = {false, false, false, 1},
    [OP_EXPIRE_OWN] = {false, false, false, 2},   [OP_EXTEND_OWN] = {false, false, false, 3},
    [OP_RENEW_OWN] = {false, false, false, 2},    [OP_PROLONG_OWN] = {false, false, false, 3},
    [OP_EXPIRE_OR_SET] = {false, false, true, 2}, [OP_SET_ABSENT] = {true, false, true, 2},
    [OP_SET_OWN] = {true, false, true, 2},        [OP_SET_OWN_OR_NEW] = {false, false, true, 3},
    [OP_SET_NEW] = {false, false, true, 2},       [OP_VALUE_AND_TTL] = {false, true, false, 0},
    [OP_OBTAIN] = {true, false, true, 3},         [OP_REFRESH_ALL] = {true, false, false, 2},
    [OP_DELETE_ALL] = {true, false, false, 1},    [OP_SHORTEST_TTL] = {true, true, false, 1},
    [OP_TTL_OWN] = {false, true, false, 1},       [OP_TTL_LEFT] = {false, true, false, 1},
};

static const struct {
    const char *sha;
    enum op op;
} scripts[] = {
    /* redis-py: release, extend, reacquire */
    {"c3f8721cbb97f72bc19e972846bd7aaf91901658", OP_DELETE_OWN},
    {"a4e8783852e6b949f9ef3a97212805108459a890", OP_EXTEND_OWN},
    {"1cac51482acf5858da00f6d685d68f886cd6b6b2", OP_EXPIRE_OWN},
    /* redis-py from 8.2 on: extend, reacquire */
    {"f335028e570b0f7f958d558097d9857b8dd9b09b", OP_PROLONG_OWN},
    {"86adac77e1e4eac7090cbbe12386ad98a2b4124c", OP_RENEW_OWN},
    /* redlock-py */
    {"4e92fdc63815b3a0a2dd1c1df3694de73607c88d", OP_DELETE_OWN},
    /* node-redlock 5: acquire, extend, release */
    {"96da70f7716f27d278a5218544df37fd8b0a5e4c", OP_SET_ABSENT},
    {"aed6f382e410db8ba7926d4e5e9aab410bf2a78a", OP_SET_OWN},
    {"e4612211c9f8f51c257e26e056b0a654b3187242", OP_DELETE_OWN},
    /* node-redlock 4 */
    {"e5a322e2634ef59a516e8ea150cb085afafee684", OP_SET_ABSENT},
    {"d01fb69e6ecc8bad3ca9bacba9f4f9e96862313f", OP_SET_ABSENT},
    {"ce46f80993d5dac20dd066eb301a4e37994bdbed", OP_SET_OWN},
    {"1d48b4c6fea2cdadc46b3346de5c2eaf121c7bb3", OP_SET_OWN},
    {"0f0f23b9048b36752b5be114f357ba083449f908", OP_DELETE_OWN},
    {"517e7ed95f00c0c4a209c6a7afcc6ab797d30b85", OP_DELETE_OWN},
    /* node-redlock 3 */
    {"862f31bf38e9b63ce28d6e9e5143551bb34ef981", OP_SET_NEW},
    {"a7aba3bc5d6e99b3003da8b9d80a63b9f4092ecf", OP_EXPIRE_OWN},
    {"cf0e94b2e9ffc7e04395cf88f7583fc309985910", OP_DELETE_OWN},
    {"b70c2384248f88e6b75b9f89241a180f856ad852", OP_DELETE_OWN},
    /* redsync: release (two versions), extend (two versions), extend or set again */
    {"e950836ed1e694540c503ef9972b8de518044d3b", OP_DELETE_TELL},
    {"00583931c4e4d483f6233879c133c71ed5393f9d", OP_DELETE_OWN},
    {"d75bb8b5bd13532ddedd17762e772346e39b321e", OP_EXPIRE_OWN},
    {"53692746b44cae854b8dfa32b177218bbe40baee", OP_EXPIRE_OWN},
    {"b6b55c439e02c6f52ffb8be7ec8c0d0ac816ea79", OP_EXPIRE_OR_SET},
    /* redlock-rb: unlock, lock, insight (two versions each) */
    {"8e4905cee18e7c3188d10f2b8b170e403baed34f", OP_DELETE_OWN},
    {"963db4d9f0ccfdb859098be0b29f8b41dc02ed97", OP_DELETE_OWN},
    {"ceb2b2062e40c51a2b3963fd078bc71f11bdc65c", OP_SET_OWN_OR_NEW},
    {"a90bf4be8a6e440e3cc24540eb2f9ff1e16fbcc3", OP_SET_OWN_OR_NEW},
    {"78d2ca48a6dc9ef6892059792a3a0c5237733d64", OP_VALUE_AND_TTL},
    {"cd1ae9bb543136ebc0a80a277cd59a7cec83b296", OP_VALUE_AND_TTL},
    /* redislock for Go: obtain (two versions), refresh, release (two versions), TTL (two versions) */
    {"eb0c00d98f6f33b4262419a509002884540f30be", OP_OBTAIN},
    {"52ea3e09e6f54c2d8407710e32616177dbe4f761", OP_OBTAIN},
    {"5a22d7e8431313862816d4416b5e46dd70fc340d", OP_REFRESH_ALL},
    {"9470c810040e272ee6c579d8d4331aaf6332a7b1", OP_DELETE_ALL},
    {"55632241e5850a99ab58c2d532ddc863b196b2ba", OP_DELETE_ALL},
    {"66e1084c2d842a7e8c271925aae90219fac4e129", OP_SHORTEST_TTL},
    /* redislock for Go up to 0.9, one key: obtain, TTL */
    {"80a1b5f2cfccec3b7119ba7721d2127682b691a7", OP_OBTAIN},
    {"6484da7d58920897fdc22b7f9afd1a3d47524ea8", OP_TTL_OWN},
    /* pottery (Redlock): acquired, extend, release */
    {"f5f7bd3a3aa4a63c507c1155c5ea1219b350d992", OP_TTL_LEFT},
    {"ba015a80261b616e7a62d35df0b8e3edbe6c9414", OP_EXPIRE_OWN},
    {"a4aada0b36710970eedaaaeec4a6b7d8c78c4f80", OP_DELETE_OWN},
    /* redis-semaphore (Mutex, RedlockMutex): refresh, release */
    {"594683e49a64ebaf975caf5f8079a1d097c438f1", OP_EXPIRE_OWN},
    {"7157921a7cc7cfba979acf6d63f073151df17d12", OP_DELETE_OWN},
};

/* The comparison and deletion that Redis' own documentation shows, in the usual spellings: OP_DELETE_OWN. */
static const char *const deletions[] = {
    "ae3671744a5dbb24ea37ef607b8b10ac7856d43e", "f4984e94dda5d9bba88c7bdb1a61c5508d8bfd9c",
    "65b1dfc04a9fdd6d5ac7138caa2670a83d0b0d4b", "5c2c05e52d07eddd6ec6e66247847f559a0d6f45",
    "aa702d532e2e7227d29218df233d0376d0ab6fa6", "1c5dec11abebfc80b60bee81956d31315c3f1d49",
    "a787ed9c419385f232049847fe223bdbc62d36fb", "70cd03947da479746bb064166dc0e368ede0c2cf",
    "0344ac6c34d319fa9f3a3b62f1117979f7554ef9", "3f61f99c361b945be026b178c4f936257f8d039f",
    "001af810a34ff925bb35a02c538788163da8301d", "8c1c1562ab69d29b97099d51ae43f4e8dce7549b",
    "93899a0ff743cd1ae09e3b7f293cec06c1f2994e", "1a7d4dd74ab0b1f26dda16b3f0c21fd2168f24b6",
    "901f0bb966129a60cf2cc7eb5be41f64a9533cf3", "0c3dfc4c8068be6231e053d7d108bc88b93a90ad",
    "df70bd5cf0f636f3ceedc6932106a0b8c8e67e31", "39e43d20f26487bafdec8a4eba8dd52337cc1156",
    "2c91972418b8f636fa096c69db9b838e10fb568b", "95ea953f27e393718bb1f1c82804d68e12b20326",
    "e9f69f2beb755be68b5e456ee2ce9aadfbc4ebf4", "a27a553734affdcee06c09ab628e828b2ebc9e54",
    "f9409185e4896021177e66db262293db90725b0f", "d7d3a0c23b2b6d06cc97f156b08d2a7c90eb1309",
    "6bb4316b6f6f39a2e19e6408432d4fc36e80bbd4", "e4922a95d0d34b474742a54fc2d2f94bd0db7ff8",
    "5cd51dc990159ad7a7fb7299f78ee92607b3044f", "18b2a577dbe847b16bebde190d69a1613d68e60e",
    "c8ae2a409d45ce88172d9f58af7a86ed6deb6dd5", "129e2b369b6da4a617df8eab5fbf85aa5f15bfeb",
    "d02e481a9c91ceec59c5822a58a49d5d5d7ac80b", "035ce69b66b25aed898da14b0e02cd7181aceff1",
    "80b419e5966bd8dc467271c2050daea731987c44", "2b8c4c62fed1d8a69a8ba8688fb442714852981c",
    "555ae88d64422380857ce90472746df4d78162c6", "8091f59b94813b9bf8cf95fee29f67e568611ede",
    "3a2c68d6d48f2842ceba2446019ccf0ffd5e1710", "b14f0c65ae4c7cdd300af575a508d53fafedd4a8",
    "f187135daebe0e32a5499f441e4d8a3a63b498a0", "5dfce33393c83c41f23f21cf103e61e70edb2663",
    "647c65a442733a1aa440f99908d249d13b4d6c4a", "194f3902b2dd08557818d09fc2e7682d91480e53",
    "9d761e4bd99899f491ddaaabca66dfdde355ef99", "055cb262da348e353740d0f5440da029d9923c39",
    "5c252c1a0eaeeb4522fbbb982baba4e74ddfcd0d", "d2e30fb3adbb8caebc46169aa5e8f67e181bbc53",
    "0e90b016933b2fde3f7e47975f6d983eab4023d1", "af1644ab136dfb7522d2bf07f72198b147df253f",
    "ab9aed4eced09f53ace1ef762aded009490747f2", "7726c7be95e2a0ed082ec1da1e26b562f5c8903f",
    "373e85b19820c9b666decaeae73c4bb6f5a45d7c", "023222ead01b1f18a963153b20c9b49d97016965",
    "2bd77e1015f4768568fdd0483334b7a5222a1280", "20ec07b087138f63e1c864f9ae36353d26583bd5",
    "5de2090a793a555b07590519da2ace234832bcdf", "384f7324b7b2a2a5a2a38e041c8c4b45fb3f042d",
    "ce9eea7ead57aba50d54f34c4e173493266edc12", "85add319efde334c0e63dc504847425b4a4179bf",
    "738143faf3155206ce53f7c47ff0d21f0c5ba16c", "d220654d7721ae520b15ed0e24a4cc97024efa08",
    "98d07eae46e582323cc7e3d062e0ab66ee7426aa", "e9b478387d9b08487f964382baf8443e7bd1aeb5",
    "b5057568e1084e66ea79144cb90d0e960146f943", "da95be954b5f97a6e356d2e2ca00971f840385bb",
    "cf972413788d8931d54c9f61cb33b747d51d82e6", "f434ebe87767b39ce7b0d24b3b396311702d8a22",
    "87915a6a74110b748053245d9bcabbd424f2c11f", "4b9bfea267e26f16abdf5f8ed5d35487b0be74cd",
    "013976d92eab7585a652ddbf0f4ae3746f38b191", "e04ea1352c46ae16a15753d4960bee821bf3b3fa",
    "8ddffa0e0a11ec7ba22f860a8f550079aabc4fd5", "aefc6bbfaac1ed02c135d12b12c8c42cdfb36af4",
    "c7634f8c5c1d9ef2d68e601354a9a81a4d03bb5d", "1bcb8c3663cae091e829456cef6493f9aca11902",
    "daf86bbf8740dd3ca86733367a016364b2110627", "f879ae8a06adc51d1d14216548022b09a9d788eb",
    "8075b56eeeb8090314d8f2a36978c6cdda5705da", "cccbec3a7d869123f611e1ad97f165225e1e4602"};

#define SCRIPT_COUNT (sizeof scripts / sizeof scripts[0])
#define DELETION_COUNT (sizeof deletions / sizeof deletions[0])

/* Every script is looked for, and nearly all are others: a bit for each beginning that some have. */
static uint64_t beginnings[1024];

static uint32_t beginning_of(const char *sha)
{
    return get_u32((const uint8_t *)sha) * 0x9E3779B1u >> 16;
}

__attribute__((constructor)) static void note_beginnings(void)
{
    for (uint32_t i = 0; i < SCRIPT_COUNT + DELETION_COUNT; i++) {
        const uint32_t at = beginning_of(i < SCRIPT_COUNT ? scripts[i].sha
                                                          : deletions[i - SCRIPT_COUNT]);
        beginnings[at / 64] |= UINT64_C(1) << at % 64;
    }
}

/* OP_COUNT: it is not known. */
static enum op find_script(const char *sha)
{
    const uint32_t at = beginning_of(sha);
    if ((beginnings[at / 64] >> at % 64 & 1) == 0) return OP_COUNT;
    for (uint32_t i = 0; i < SCRIPT_COUNT; i++) {
        if (memcmp(sha, scripts[i].sha, SHA1_TEXT_SIZE) == 0) return scripts[i].op;
    }
    for (uint32_t i = 0; i < DELETION_COUNT; i++) {
        if (memcmp(sha, deletions[i], SHA1_TEXT_SIZE) == 0) return OP_DELETE_OWN;
    }
    return OP_COUNT;
}

/* ---- running one ---------------------------------------------------------------------------------------- */

struct run {
    struct eval *eval;
    enum op op;
    const struct slice *keys;
    const struct slice *args;
    uint32_t key_count;
    uint32_t arg_count;
    int64_t ms; /* the second argument, or the third of OP_OBTAIN */
};

enum own { OWN_ABSENT, OWN_OTHER, OWN_YES };

/* What is known of a key: is it there, and does its value begin with (or equal) @value? False: not now. */
static bool judge(struct run *run, struct item *item, struct slice value, bool is_prefix,
                  enum own *own)
{
    struct slice found;
    *own = OWN_ABSENT;
    if (!item->exists) return true;
    if (!eval_value(run->eval, item, &found)) return false;
    if (is_prefix && found.size > value.size) found.size = value.size;
    *own = slice_equal(found, value) ? OWN_YES : OWN_OTHER;
    return true;
}

/* The same of the key @at, and of the first argument. */
static bool look(struct run *run, uint32_t at, enum own *own, struct item *item)
{
    *item = eval_find(run->eval, run->keys[at]);
    return judge(run, item, run->args[0], false, own);
}

/* Whether the script would GET the next key, which fails for a collection. To EXISTS, SET NX and MGET that is just a
 * key of somebody else. */
static bool gets_next(const struct run *run, bool are_all_own)
{
    switch (run->op) {
    case OP_SET_ABSENT:
    case OP_SET_NEW:
    case OP_REFRESH_ALL:
    case OP_DELETE_ALL:
    case OP_SHORTEST_TTL: return false;
    case OP_SET_OWN:
    case OP_OBTAIN: return are_all_own;
    default: return true;
    }
}

/* How many keys are there, and how many own. @owns, unless NULL, gets an enum own byte for each key.
 * False: not now, or an error was replied. */
static bool count_all(struct run *run, struct slice value, bool is_prefix, uint32_t *present,
                      uint32_t *owned, struct buf *owns)
{
    bool ok = true;
    *present = 0;
    *owned = 0;
    for (uint32_t i = 0; i < run->key_count; i++) {
        enum own own = OWN_OTHER;
        struct item item = eval_find(run->eval, run->keys[i]);
        const bool is_other = item.exists && item.type != KEY_STRING &&
                              !gets_next(run, *owned == i);
        if (is_other || judge(run, &item, value, is_prefix, &own)) {
            *present += own != OWN_ABSENT;
            *owned += own == OWN_YES;
            if (owns != NULL) buf_u8(owns, (uint8_t)own);
        } else {
            ok = false;
            if (!run->eval->waits || !eval_wants_more(run->eval)) return false;
        }
    }
    return ok;
}

static void set_ttl(struct run *run, uint32_t at, const struct item *item, int64_t ms)
{
    struct eval *eval = run->eval;
    if (ms <= 0) {
        eval_delete(eval, run->keys[at], item);
    } else {
        eval_expire(eval, run->keys[at], eval->now.log_ms + (uint64_t)ms, item);
    }
}

static void put(struct run *run, uint32_t at)
{
    struct eval *eval = run->eval;
    const struct item item = eval_find(eval, run->keys[at]);
    if (run->ms > 0) {
        eval_put(eval, run->keys[at], run->args[0], eval->now.log_ms + (uint64_t)run->ms, &item);
    } else if (item.exists) {
        eval_delete(eval, run->keys[at], &item);
    }
}

static void put_all(struct run *run)
{
    for (uint32_t i = 0; i < run->key_count; i++) put(run, i);
}

static void delete_own(struct run *run)
{
    struct eval *eval = run->eval;
    uint32_t present = 0;
    uint32_t owned = 0;
    int64_t count = 0;
    struct buf owns = {0}; /* A second read of a value could fail after the first delete. */
    const bool ok = count_all(run, run->args[0], false, &present, &owned, &owns);
    for (uint32_t i = 0; ok && i < run->key_count; i++) {
        if (owns.data[i] != OWN_YES) continue;
        const struct item item = eval_peek(eval, run->keys[i]);
        if (!item.exists) continue; /* It is named twice. */
        eval_delete(eval, run->keys[i], &item);
        count++;
    }
    buf_close(&owns);
    const bool is_missing = run->op == OP_DELETE_TELL && present == 0;
    if (ok) resp_put_int(eval->out, is_missing ? -1 : count);
}

static void expire_own(struct run *run)
{
    struct item item;
    enum own own;
    struct eval *eval = run->eval;
    if (!look(run, 0, &own, &item)) return;
    int64_t ms = run->ms;
    if (own == OWN_ABSENT && run->op == OP_EXPIRE_OR_SET && ms > 0) {
        put(run, 0);
        own = OWN_YES;
    } else if (own == OWN_YES) {
        if (run->op == OP_EXTEND_OWN || run->op == OP_PROLONG_OWN) {
            const int64_t left = eval_ttl(eval, item.expiry_ms);
            if (left < 0) own = OWN_OTHER; /* It never ends: nothing to extend. */
            if (slice_equal(run->args[2], slice_text("0"))) ms += left;
        }
        const bool may_delete = run->op != OP_RENEW_OWN && run->op != OP_PROLONG_OWN;
        if (own == OWN_YES && (ms > 0 || may_delete)) set_ttl(run, 0, &item, ms);
    }
    resp_put_int(eval->out, own == OWN_YES ? 1 : 0);
}

static void set_all(struct run *run)
{
    uint32_t present = 0;
    uint32_t owned = 0;
    struct eval *eval = run->eval;
    if (!count_all(run, run->args[0], false, &present, &owned, NULL)) return;
    bool holds = run->op == OP_SET_OWN ? owned == run->key_count : present == 0;
    if (run->op == OP_SET_OWN_OR_NEW) {
        const bool may_be_new = slice_equal(run->args[2], slice_text("yes"));
        holds = owned == 1 || (present == 0 && may_be_new);
    }
    if (holds && run->ms <= 0) {
        eval_error(eval, "ERR invalid expire time in 'set' command");
        return;
    }
    if (holds) put_all(run);
    if (run->op == OP_SET_ABSENT || run->op == OP_SET_OWN) {
        resp_put_int(eval->out, holds ? run->key_count : 0);
    } else if (holds) {
        eval_ok(eval);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
}

static void value_and_ttl(struct run *run)
{
    struct slice value;
    struct eval *eval = run->eval;
    struct item item = eval_find(eval, run->keys[0]);
    if (item.exists && !eval_value(eval, &item, &value)) return;
    resp_put_array(eval->out, 2);
    if (item.exists) {
        resp_put_bulk(eval->out, value);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
    resp_put_int(eval->out, item.exists ? eval_ttl(eval, item.expiry_ms) : -2);
}

static void ttl_own(struct run *run)
{
    struct item item;
    enum own own;
    struct eval *eval = run->eval;
    if (!look(run, 0, &own, &item)) return;
    int64_t ttl = run->op == OP_TTL_OWN ? -3 : 0;
    if (own == OWN_YES) ttl = eval_ttl(eval, item.expiry_ms);
    if (run->op == OP_TTL_LEFT && ttl < 0) ttl = 0;
    resp_put_int(eval->out, ttl);
}

/* Those that take all keys or none: OK or nil. */
static void all_or_none(struct run *run)
{
    int64_t size = 0;
    uint32_t present = 0;
    uint32_t owned = 0;
    int64_t shortest = 0;
    struct eval *eval = run->eval;
    struct slice value = run->args[0];
    const bool is_obtain = run->op == OP_OBTAIN;
    if (is_obtain && !slice_int64(run->args[1], &size)) size = (int64_t)value.size;
    if (is_obtain && size >= 0 && (uint64_t)size < value.size) value.size = (uint64_t)size;
    /* Of no bytes nothing but an empty value is made. */
    if (!count_all(run, value, is_obtain && value.size > 0, &present, &owned, NULL)) return;
    if (owned != run->key_count && !(is_obtain && present == 0)) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    for (uint32_t i = 0; i < run->key_count; i++) {
        const struct item item = eval_find(eval, run->keys[i]);
        if (is_obtain) {
            put(run, i);
        } else if (run->op == OP_REFRESH_ALL && item.exists) {
            set_ttl(run, i, &item, run->ms);
        } else if (run->op == OP_DELETE_ALL && item.exists) {
            eval_delete(eval, run->keys[i], &item);
        } else if (run->op == OP_SHORTEST_TTL) {
            const int64_t ttl = eval_ttl(eval, item.expiry_ms);
            if (ttl > 0 && (shortest == 0 || ttl < shortest)) shortest = ttl;
        }
    }
    if (run->op == OP_SHORTEST_TTL) {
        resp_put_int(eval->out, shortest);
    } else {
        eval_ok(eval);
    }
}

/* ---- any of them ---------------------------------------------------------------------------------------- */

static bool arguments_fit(struct eval *eval, struct run *run)
{
    const bool is_count = ops[run->op].is_many ? run->key_count >= 1 : run->key_count == 1;
    if (!is_count || run->arg_count < ops[run->op].arg_count) {
        return eval_error(eval, "ERR wrong number of keys or arguments for this script");
    }
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < run->key_count; i++) {
        if (!eval_key_fits(eval, run->keys[i])) return false;
        bytes += run->keys[i].size + EFFECT_HEADER_SIZE + 16;
        if (ops[run->op].adds) bytes += run->args[0].size;
    }
    if (!eval_room(eval, run->key_count, bytes)) return false;
    if (ops[run->op].adds && !eval_value_fits(eval, run->args[0].size)) return false;
    const uint32_t at = run->op == OP_OBTAIN ? 2 : 1;
    if (ops[run->op].arg_count <= at) return true;
    if (slice_int64(run->args[at], &run->ms) && run->ms <= INT64_MAX / 4 && run->ms > INT64_MIN) {
        return true;
    }
    return eval_error(eval, "ERR value is not an integer or out of range");
}

/* As in Redis the user needs the commands that the script calls. */
static bool is_allowed(struct eval *eval, const struct run *run)
{
    char text[ACCESS_TEXT_SIZE];
    const bool deletes = run->op == OP_DELETE_OWN || run->op == OP_DELETE_TELL ||
                         run->op == OP_DELETE_ALL;
    const char *name = ops[run->op].adds ? "set" : deletes ? "del" : "pexpire";
    const char *refusal = NULL;
    for (uint32_t i = 0; i < run->key_count && refusal == NULL; i++) {
        const struct slice get[] = {slice_text("get"), run->keys[i]};
        const struct slice change[] = {slice_text(name), run->keys[i], slice_text("0")};
        refusal = access_check_part(eval->core, eval->session, eval->selected, get, 2, "lua", NULL,
                                    text);
        if (refusal != NULL || ops[run->op].is_read) continue;
        refusal = access_check_part(eval->core, eval->session, eval->selected, change,
                                    deletes ? 2 : 3, "lua", NULL, text);
    }
    return refusal == NULL || eval_error(eval, refusal);
}

static void run_script(struct eval *eval, enum op op, const struct script_call *call)
{
    struct run run = {.eval = eval,
                      .op = op,
                      .keys = call->keys,
                      .args = call->args,
                      .key_count = call->key_count,
                      .arg_count = call->arg_count};
    if (!arguments_fit(eval, &run) || !is_allowed(eval, &run)) return;
    if ((eval->command->flags & CMD_WRITE) == 0 && !ops[run.op].is_read) {
        eval_error(eval, "ERR Write commands are not allowed from read-only scripts.");
        return;
    }
    if (planner_is_active(eval)) {
        planner_run_lock_script(eval, call->sha);
        return;
    }
    const uint32_t flags = CMD_WRITE | (ops[run.op].adds ? 0 : CMD_FREES | CMD_EXPIRY);
    const char *refusal = ops[run.op].is_read ? NULL : shard_refusal(eval->shard, flags);
    if (refusal != NULL) {
        eval_error(eval, refusal);
        return;
    }
    switch (run.op) {
    case OP_DELETE_OWN:
    case OP_DELETE_TELL: delete_own(&run); break;
    case OP_EXPIRE_OWN:
    case OP_EXTEND_OWN:
    case OP_RENEW_OWN:
    case OP_PROLONG_OWN:
    case OP_EXPIRE_OR_SET: expire_own(&run); break;
    case OP_SET_ABSENT:
    case OP_SET_OWN:
    case OP_SET_NEW:
    case OP_SET_OWN_OR_NEW: set_all(&run); break;
    case OP_VALUE_AND_TTL: value_and_ttl(&run); break;
    case OP_TTL_OWN:
    case OP_TTL_LEFT: ttl_own(&run); break;
    default: all_or_none(&run); break;
    }
}

bool cmd_script_lock_is_known(const char *sha)
{
    return find_script(sha) != OP_COUNT;
}

bool cmd_script_lock_run(struct eval *eval, const struct script_call *call)
{
    const enum op op = find_script(call->sha);
    if (op == OP_COUNT) return false;
    cmd_tracking_note_call(eval);
    run_script(eval, op, call);
    return true;
}
