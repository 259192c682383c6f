/* kv_secure.h - libkvclient: TLS and authentication. client/kv.h includes this header and declares the options.
 *
 *     options.tls_ca_file = "ca.crt";
 *     options.user = "app";
 *     options.password_file = "/run/secrets/app";
 *
 * The options apply to every connection of a handle, pool, feed or asynchronous client. The library copies the strings.
 * An empty string counts as unset.
 *
 * TLS. Any of the tls options enables TLS, version 1.2 or newer. A node's certificate must be issued by a trusted CA.
 * It must be valid for the host name or IP address that the client connects to, or for tls_server_name if that is set.
 * This also applies to addresses that the cluster advertises. Verification cannot be disabled. The library sends
 * nothing to a node that fails verification, and tries the other nodes. If all fail, the call returns KV_ERR_FAILED
 * with the reason.
 *
 * Authentication. The first command on a connection authenticates, and no call is sent until it succeeds. If a node
 * rejects the password (WRONGPASS) or the certificate's user (NOAUTH), the library tries every other node once, because
 * that node may have lost its data. If no node accepts, the call returns KV_ERR_FAILED with the first rejection.
 * Missing credentials (NOAUTH) and a missing permission (NOPERM) return KV_ERR_FAILED at once. The exception is a write
 * with an earlier unanswered attempt, which stays KV_ERR_UNKNOWN. A node that temporarily cannot check passwords is
 * retried, unless another node rejects the credentials. Without TLS the password crosses the network in plaintext. The
 * password never appears in a message or in the log hook, and the library wipes its copies.
 *
 * Rotation. Each new connection uses the current contents of the CA, certificate, key and password files. While the
 * files are invalid, for example a new certificate with the old key, the library uses the previously loaded version and
 * reports that to the log hook.
 *
 * Linking. The shared library links OpenSSL 3. The static library loads the system's OpenSSL when TLS is first used, so
 * it needs no extra linker flags. "pkg-config --static" and CMake link OpenSSL into the program instead. OpenSSL does
 * not use options.allocator. */
#ifndef KV_CLIENT_KV_SECURE_H
#define KV_CLIENT_KV_SECURE_H

#ifndef KV_CLIENT_KV_H
#error "include client/kv.h, which includes this"
#endif

#ifdef __cplusplus
extern "C" {
#endif

/* Moves kvctl's options from a command line into @options: --tls, --cacert FILE, --cert FILE, --key FILE, --sni NAME,
 * --user NAME, --pass PASSWORD and --pass-file FILE, also in the form --user=NAME. Other arguments stay in @argv, as
 * does everything from "--" on. @options borrows the strings. KV_ERR_INVALID: the last option has no value. */
KV_API enum kv_err kv_options_from_args(struct kv_options *options, int *argc, char **argv);

/* Validates the addresses and files in @options without connecting. On KV_ERR_INVALID, @message (@size bytes) explains
 * why kv_async_create() or kv_pool_create() would reject the options. */
KV_API enum kv_err kv_options_check(const struct kv_options *options, char *message, size_t size);

#ifdef __cplusplus
}
#endif

#endif
