/* main.c - kvnode: reads the options, then runs the node, or rescues one (kvnode recover). */
#include <unistd.h>

#include "node/server/host/host_auth.h"
#include "node/server/host/host_crash.h"
#include "node/server/host/host_helper.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_loop.h"
#include "node/server/host/host_options.h"
#include "node/server/host/host_redis.h"
#include "node/server/host/host_rescue.h"
#include "node/server/host/host_signal.h"
#include "node/server/host/host_thread.h"
#include "storage/base/check.h"

static int run_node(int argc, char **argv)
{
    static struct config config;
    static struct host_options options;
    char message[HOST_OPTIONS_MESSAGE_SIZE] = "";
    host_signal_begin();
    options.argc = argc;
    options.argv = host_auth_mask_secrets(argc, argv);
    if (host_options_load(&options, &config, message) != OK) {
        host_log_setup(CONFIG_ERROR, host_options_want_json(&options), "");
        host_log_refusal(message);
        return EXIT_BAD_CONFIG;
    }
    if (options.wish != HOST_ACTION_RUN) {
        host_options_print(options.wish);
        return 0;
    }
    host_log_setup((int)config.log_level, config.log_format == CONFIG_JSON, config.name);
    return host_loop_run(&options, &config);
}

static int run_rescue(int argc, char **argv)
{
    host_thread_adopt_main();
    host_crash_install();
    if (host_watchdog_start(HOST_WATCHDOG_LIMIT_MS)) return host_rescue_run(argc, argv);
    host_log_refusal(HOST_WATCHDOG_FAILED_TEXT);
    return EXIT_BAD_CONFIG;
}

int main(int argc, char **argv)
{
    if (argc > 0 && strcmp(argv[0], HELPER_NAME) == 0) return helper_main(argc, argv);
    host_helper_locate();
    const bool is_redis_server = argc > 0 && host_redis_wanted(argv[0]);
    if (!is_redis_server && host_rescue_wanted(argc, argv)) return run_rescue(argc, argv);
    const int code = is_redis_server ? host_redis_run(argc, argv) : run_node(argc, argv);
    /* A node that failed leaves at once: no destructor of a library may wait for a thread. */
    if (code != 0) _exit(code);
    return 0;
}
