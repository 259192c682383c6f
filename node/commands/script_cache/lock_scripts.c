#include "node/commands/script_cache/lock_scripts.h"

#include <stdlib.h>
#include <string.h>

#include "storage/base/check.h"
#include "storage/base/sha1.h"

/* Each substitute calls the same commands as the scripts that it stands for. */
/* clang-format off */
#define PROLOGUE "local call, key, token = redis.call, KEYS[1], ARGV[1] "
#define UNLESS_OWNER(reply) "if call('get', key) ~= token then return " reply " end "
#define UNLESS_OWNER_OF_ALL \
    "local owners = call('mget', unpack(KEYS)) " \
    "for i = 1, #KEYS do if owners[i] ~= token then return false end end "
#define EXTENDED_TTL \
    "local left = call('pttl', key) " \
    "if left < 0 then return 0 end " \
    "local ms = ARGV[3] == '0' and ARGV[2] + left or ARGV[2] "
#define SET_ALL "for i = 1, #KEYS do call('set', KEYS[i], token, 'px', ARGV[2]) end return #KEYS"
#define HAS_PREFIX \
    "local function has_prefix(name) " \
    "  return call('getrange', name, 0, ARGV[2] - 1) == token:sub(1, ARGV[2]) " \
    "end "

/* redis-py, redlock-py, node-redlock 3, redsync, redlock-rb, pottery, redis-semaphore, and common spellings of the
 * script in the Redis documentation */
static const struct lock_script release = {"del", PROLOGUE
    UNLESS_OWNER("0")
    "return call('del', key)"};

/* redsync */
static const struct lock_script release_or_report = {"del", PROLOGUE
    "local owner = call('get', key) "
    "if owner ~= token then return owner and 0 or -1 end "
    "return call('del', key)"};

/* node-redlock 4 and 5 */
static const struct lock_script release_each = {"del", PROLOGUE
    "local n = 0 "
    "for i = 1, #KEYS do "
    "  if call('get', KEYS[i]) == token then n = n + 1 redis.pcall('del', KEYS[i]) end "
    "end "
    "return n"};

/* redislock */
static const struct lock_script release_all = {"del", PROLOGUE
    UNLESS_OWNER_OF_ALL
    "call('del', unpack(KEYS)) "
    "return {ok = 'OK'}"};

/* redis-py, node-redlock 3, redsync, pottery, redis-semaphore */
static const struct lock_script renew = {"pexpire", PROLOGUE
    UNLESS_OWNER("0")
    "return call('pexpire', key, ARGV[2])"};

/* redis-py 8.2 */
static const struct lock_script renew_if_positive = {"pexpire", PROLOGUE
    UNLESS_OWNER("0")
    "return tonumber(ARGV[2]) > 0 and call('pexpire', key, ARGV[2]) or 1"};

/* redsync */
static const struct lock_script renew_or_acquire = {"set", PROLOGUE
    "if call('get', key) == token then return call('pexpire', key, ARGV[2]) end "
    "return call('set', key, token, 'nx', 'px', ARGV[2]) and 1 or 0"};

/* redislock */
static const struct lock_script renew_all = {"pexpire", PROLOGUE
    UNLESS_OWNER_OF_ALL
    "for i = 1, #KEYS do call('pexpire', KEYS[i], ARGV[2]) end "
    "return {ok = 'OK'}"};

/* redis-py */
static const struct lock_script extend = {"pexpire", PROLOGUE
    UNLESS_OWNER("0")
    EXTENDED_TTL
    "return call('pexpire', key, ms)"};

/* redis-py 8.2 */
static const struct lock_script extend_if_positive = {"pexpire", PROLOGUE
    UNLESS_OWNER("0")
    EXTENDED_TTL
    "return tonumber(ms) <= 0 and 1 or call('pexpire', key, ms)"};

/* node-redlock 3 */
static const struct lock_script acquire = {"set", PROLOGUE
    "return call('set', key, token, 'nx', 'px', ARGV[2])"};

/* node-redlock 4 and 5 */
static const struct lock_script acquire_all = {"set", PROLOGUE
    "for i = 1, #KEYS do if call('exists', KEYS[i]) > 0 then return 0 end end "
    SET_ALL};

/* node-redlock 4 and 5 */
static const struct lock_script reacquire_all = {"set", PROLOGUE
    "for i = 1, #KEYS do if call('get', KEYS[i]) ~= token then return 0 end end "
    SET_ALL};

/* redlock-rb */
static const struct lock_script acquire_or_reacquire = {"set", PROLOGUE
    "local is_new = call('exists', key) == 0 and ARGV[3] == 'yes' "
    "if not is_new and call('get', key) ~= token then return nil end "
    "return call('set', key, token, 'px', ARGV[2])"};

/* redislock 0.9 */
static const struct lock_script acquire_by_prefix = {"set", PROLOGUE
    HAS_PREFIX
    "return call('set', key, token, 'nx', 'px', ARGV[3]) or "
    "  has_prefix(key) and call('set', key, token, 'px', ARGV[3]) or nil"};

/* redislock */
static const struct lock_script acquire_all_by_prefix = {"set", PROLOGUE
    HAS_PREFIX
    "local args = {} "
    "for i = 1, #KEYS do args[#args + 1] = KEYS[i] args[#args + 1] = token end "
    "if call('msetnx', unpack(args)) == 0 then "
    "  for i = 1, #KEYS do if not has_prefix(KEYS[i]) then return false end end "
    "  call('mset', unpack(args)) "
    "end "
    "for i = 1, #KEYS do call('pexpire', KEYS[i], ARGV[3]) end "
    "return {ok = 'OK'}"};

/* redlock-rb */
static const struct lock_script owner_and_ttl = {NULL, PROLOGUE
    "return {call('get', key), call('pttl', key)}"};

/* redislock 0.9 */
static const struct lock_script ttl = {NULL, PROLOGUE
    UNLESS_OWNER("-3")
    "return call('pttl', key)"};

/* pottery */
static const struct lock_script ttl_or_zero = {NULL, PROLOGUE
    UNLESS_OWNER("0")
    "return math.max(0, call('pttl', key))"};

/* redislock */
static const struct lock_script shortest_ttl = {NULL, PROLOGUE
    UNLESS_OWNER_OF_ALL
    "local least "
    "for i = 1, #KEYS do "
    "  local ms = call('pttl', KEYS[i]) "
    "  if ms > 0 then least = math.min(least or ms, ms) end "
    "end "
    "return least or 0"};
/* clang-format on */

/* Sorted by SHA-1. The list is final, because every script is now stored when it is loaded. */
static const struct substitute {
    const char *sha;
    const struct lock_script *script;
} substitutes[] = {
    {"001af810a34ff925bb35a02c538788163da8301d", &release},
    {"00583931c4e4d483f6233879c133c71ed5393f9d", &release},
    {"013976d92eab7585a652ddbf0f4ae3746f38b191", &release},
    {"023222ead01b1f18a963153b20c9b49d97016965", &release},
    {"0344ac6c34d319fa9f3a3b62f1117979f7554ef9", &release},
    {"035ce69b66b25aed898da14b0e02cd7181aceff1", &release},
    {"055cb262da348e353740d0f5440da029d9923c39", &release},
    {"0c3dfc4c8068be6231e053d7d108bc88b93a90ad", &release},
    {"0e90b016933b2fde3f7e47975f6d983eab4023d1", &release},
    {"0f0f23b9048b36752b5be114f357ba083449f908", &release_each},
    {"129e2b369b6da4a617df8eab5fbf85aa5f15bfeb", &release},
    {"18b2a577dbe847b16bebde190d69a1613d68e60e", &release},
    {"194f3902b2dd08557818d09fc2e7682d91480e53", &release},
    {"1a7d4dd74ab0b1f26dda16b3f0c21fd2168f24b6", &release},
    {"1bcb8c3663cae091e829456cef6493f9aca11902", &release},
    {"1c5dec11abebfc80b60bee81956d31315c3f1d49", &release},
    {"1cac51482acf5858da00f6d685d68f886cd6b6b2", &renew},
    {"1d48b4c6fea2cdadc46b3346de5c2eaf121c7bb3", &reacquire_all},
    {"20ec07b087138f63e1c864f9ae36353d26583bd5", &release},
    {"2b8c4c62fed1d8a69a8ba8688fb442714852981c", &release},
    {"2bd77e1015f4768568fdd0483334b7a5222a1280", &release},
    {"2c91972418b8f636fa096c69db9b838e10fb568b", &release},
    {"373e85b19820c9b666decaeae73c4bb6f5a45d7c", &release},
    {"384f7324b7b2a2a5a2a38e041c8c4b45fb3f042d", &release},
    {"39e43d20f26487bafdec8a4eba8dd52337cc1156", &release},
    {"3a2c68d6d48f2842ceba2446019ccf0ffd5e1710", &release},
    {"3f61f99c361b945be026b178c4f936257f8d039f", &release},
    {"4b9bfea267e26f16abdf5f8ed5d35487b0be74cd", &release},
    {"4e92fdc63815b3a0a2dd1c1df3694de73607c88d", &release},
    {"517e7ed95f00c0c4a209c6a7afcc6ab797d30b85", &release_each},
    {"52ea3e09e6f54c2d8407710e32616177dbe4f761", &acquire_all_by_prefix},
    {"53692746b44cae854b8dfa32b177218bbe40baee", &renew},
    {"555ae88d64422380857ce90472746df4d78162c6", &release},
    {"55632241e5850a99ab58c2d532ddc863b196b2ba", &release_all},
    {"594683e49a64ebaf975caf5f8079a1d097c438f1", &renew},
    {"5a22d7e8431313862816d4416b5e46dd70fc340d", &renew_all},
    {"5c252c1a0eaeeb4522fbbb982baba4e74ddfcd0d", &release},
    {"5c2c05e52d07eddd6ec6e66247847f559a0d6f45", &release},
    {"5cd51dc990159ad7a7fb7299f78ee92607b3044f", &release},
    {"5de2090a793a555b07590519da2ace234832bcdf", &release},
    {"5dfce33393c83c41f23f21cf103e61e70edb2663", &release},
    {"647c65a442733a1aa440f99908d249d13b4d6c4a", &release},
    {"6484da7d58920897fdc22b7f9afd1a3d47524ea8", &ttl},
    {"65b1dfc04a9fdd6d5ac7138caa2670a83d0b0d4b", &release},
    {"66e1084c2d842a7e8c271925aae90219fac4e129", &shortest_ttl},
    {"6bb4316b6f6f39a2e19e6408432d4fc36e80bbd4", &release},
    {"70cd03947da479746bb064166dc0e368ede0c2cf", &release},
    {"7157921a7cc7cfba979acf6d63f073151df17d12", &release},
    {"738143faf3155206ce53f7c47ff0d21f0c5ba16c", &release},
    {"7726c7be95e2a0ed082ec1da1e26b562f5c8903f", &release},
    {"78d2ca48a6dc9ef6892059792a3a0c5237733d64", &owner_and_ttl},
    {"8075b56eeeb8090314d8f2a36978c6cdda5705da", &release},
    {"8091f59b94813b9bf8cf95fee29f67e568611ede", &release},
    {"80a1b5f2cfccec3b7119ba7721d2127682b691a7", &acquire_by_prefix},
    {"80b419e5966bd8dc467271c2050daea731987c44", &release},
    {"85add319efde334c0e63dc504847425b4a4179bf", &release},
    {"862f31bf38e9b63ce28d6e9e5143551bb34ef981", &acquire},
    {"86adac77e1e4eac7090cbbe12386ad98a2b4124c", &renew_if_positive},
    {"87915a6a74110b748053245d9bcabbd424f2c11f", &release},
    {"8c1c1562ab69d29b97099d51ae43f4e8dce7549b", &release},
    {"8ddffa0e0a11ec7ba22f860a8f550079aabc4fd5", &release},
    {"8e4905cee18e7c3188d10f2b8b170e403baed34f", &release},
    {"901f0bb966129a60cf2cc7eb5be41f64a9533cf3", &release},
    {"93899a0ff743cd1ae09e3b7f293cec06c1f2994e", &release},
    {"9470c810040e272ee6c579d8d4331aaf6332a7b1", &release_all},
    {"95ea953f27e393718bb1f1c82804d68e12b20326", &release},
    {"963db4d9f0ccfdb859098be0b29f8b41dc02ed97", &release},
    {"96da70f7716f27d278a5218544df37fd8b0a5e4c", &acquire_all},
    {"98d07eae46e582323cc7e3d062e0ab66ee7426aa", &release},
    {"9d761e4bd99899f491ddaaabca66dfdde355ef99", &release},
    {"a27a553734affdcee06c09ab628e828b2ebc9e54", &release},
    {"a4aada0b36710970eedaaaeec4a6b7d8c78c4f80", &release},
    {"a4e8783852e6b949f9ef3a97212805108459a890", &extend},
    {"a787ed9c419385f232049847fe223bdbc62d36fb", &release},
    {"a7aba3bc5d6e99b3003da8b9d80a63b9f4092ecf", &renew},
    {"a90bf4be8a6e440e3cc24540eb2f9ff1e16fbcc3", &acquire_or_reacquire},
    {"aa702d532e2e7227d29218df233d0376d0ab6fa6", &release},
    {"ab9aed4eced09f53ace1ef762aded009490747f2", &release},
    {"ae3671744a5dbb24ea37ef607b8b10ac7856d43e", &release},
    {"aed6f382e410db8ba7926d4e5e9aab410bf2a78a", &reacquire_all},
    {"aefc6bbfaac1ed02c135d12b12c8c42cdfb36af4", &release},
    {"af1644ab136dfb7522d2bf07f72198b147df253f", &release},
    {"b14f0c65ae4c7cdd300af575a508d53fafedd4a8", &release},
    {"b5057568e1084e66ea79144cb90d0e960146f943", &release},
    {"b6b55c439e02c6f52ffb8be7ec8c0d0ac816ea79", &renew_or_acquire},
    {"b70c2384248f88e6b75b9f89241a180f856ad852", &release},
    {"ba015a80261b616e7a62d35df0b8e3edbe6c9414", &renew},
    {"c3f8721cbb97f72bc19e972846bd7aaf91901658", &release},
    {"c7634f8c5c1d9ef2d68e601354a9a81a4d03bb5d", &release},
    {"c8ae2a409d45ce88172d9f58af7a86ed6deb6dd5", &release},
    {"cccbec3a7d869123f611e1ad97f165225e1e4602", &release},
    {"cd1ae9bb543136ebc0a80a277cd59a7cec83b296", &owner_and_ttl},
    {"ce46f80993d5dac20dd066eb301a4e37994bdbed", &reacquire_all},
    {"ce9eea7ead57aba50d54f34c4e173493266edc12", &release},
    {"ceb2b2062e40c51a2b3963fd078bc71f11bdc65c", &acquire_or_reacquire},
    {"cf0e94b2e9ffc7e04395cf88f7583fc309985910", &release},
    {"cf972413788d8931d54c9f61cb33b747d51d82e6", &release},
    {"d01fb69e6ecc8bad3ca9bacba9f4f9e96862313f", &acquire_all},
    {"d02e481a9c91ceec59c5822a58a49d5d5d7ac80b", &release},
    {"d220654d7721ae520b15ed0e24a4cc97024efa08", &release},
    {"d2e30fb3adbb8caebc46169aa5e8f67e181bbc53", &release},
    {"d75bb8b5bd13532ddedd17762e772346e39b321e", &renew},
    {"d7d3a0c23b2b6d06cc97f156b08d2a7c90eb1309", &release},
    {"da95be954b5f97a6e356d2e2ca00971f840385bb", &release},
    {"daf86bbf8740dd3ca86733367a016364b2110627", &release},
    {"df70bd5cf0f636f3ceedc6932106a0b8c8e67e31", &release},
    {"e04ea1352c46ae16a15753d4960bee821bf3b3fa", &release},
    {"e4612211c9f8f51c257e26e056b0a654b3187242", &release_each},
    {"e4922a95d0d34b474742a54fc2d2f94bd0db7ff8", &release},
    {"e5a322e2634ef59a516e8ea150cb085afafee684", &acquire_all},
    {"e950836ed1e694540c503ef9972b8de518044d3b", &release_or_report},
    {"e9b478387d9b08487f964382baf8443e7bd1aeb5", &release},
    {"e9f69f2beb755be68b5e456ee2ce9aadfbc4ebf4", &release},
    {"eb0c00d98f6f33b4262419a509002884540f30be", &acquire_all_by_prefix},
    {"f187135daebe0e32a5499f441e4d8a3a63b498a0", &release},
    {"f335028e570b0f7f958d558097d9857b8dd9b09b", &extend_if_positive},
    {"f434ebe87767b39ce7b0d24b3b396311702d8a22", &release},
    {"f4984e94dda5d9bba88c7bdb1a61c5508d8bfd9c", &release},
    {"f5f7bd3a3aa4a63c507c1155c5ea1219b350d992", &ttl_or_zero},
    {"f879ae8a06adc51d1d14216548022b09a9d788eb", &release},
    {"f9409185e4896021177e66db262293db90725b0f", &release},
};
#define SUBSTITUTE_COUNT (sizeof substitutes / sizeof substitutes[0])

static int compare(const void *sha, const void *substitute)
{
    return memcmp(sha, ((const struct substitute *)substitute)->sha, SHA1_TEXT_SIZE);
}

__attribute__((constructor)) static void check_order(void)
{
    for (size_t i = 1; i < SUBSTITUTE_COUNT; i++)
        CHECK(compare(substitutes[i - 1].sha, &substitutes[i]) < 0);
}

const struct lock_script *lock_scripts_find(const char *sha)
{
    const struct substitute *found = bsearch(sha, substitutes, SUBSTITUTE_COUNT,
                                             sizeof *substitutes, compare);
    return found != NULL ? found->script : NULL;
}
