/* kv_secure.h - libkvclient: TLS and users. client/kv.h includes it, and has the options.
 *
 *     options.tls_ca_file = "ca.crt";
 *     options.user = "app";
 *     options.password_file = "/run/secrets/app";
 *
 * The options hold for every connection of a handle, a pool, a feed or an asynchronous client. Their texts are copied.
 * An empty text counts as none.
 *
 * TLS. Each of the tls options turns it on: version 1.2 or newer. A node's certificate must come from one of the
 * authorities. It must be valid for the host name or IP address that was dialled, or for tls_server_name if that is
 * given. This holds for the addresses that the cluster names, too. The check cannot be turned off. A node that fails it
 * is sent nothing, and the others are tried. When none is left, the call ends with KV_ERR_FAILED and the reason.
 *
 * Users. The first command on a connection logs in, and no call is sent before that succeeded. When a node rejects
 * the password (WRONGPASS) or the certificate's user (NOAUTH), each other node is tried once: that node may have lost
 * its data. If none accepts, the call ends with KV_ERR_FAILED and the first rejection. Missing credentials (NOAUTH)
 * and a missing right (NOPERM) are KV_ERR_FAILED at once. Only a write of which an earlier try got no answer stays
 * KV_ERR_UNKNOWN. A node that cannot check passwords at the moment is asked again, unless another one rejects them.
 * Without TLS the password crosses the network readably. It is in no message and no line of the log hook, and the
 * library wipes its copies.
 *
 * Renewal. A new connection uses the files as they are then: authorities, certificate, key and password. While they
 * make no sense, such as a new certificate beside the old key, it uses what was read before and tells the log hook.
 *
 * Linking. The shared library brings OpenSSL 3 with it. The static one loads the system's when TLS is first used, so it
 * needs nothing more on the link line. "pkg-config --static" and CMake link OpenSSL into the program instead.
 * OpenSSL does not use options.allocator. */
#ifndef KV_CLIENT_KV_SECURE_H
#define KV_CLIENT_KV_SECURE_H

#ifndef KV_CLIENT_KV_H
#error "include client/kv.h, which includes this"
#endif

#ifdef __cplusplus
extern "C" {
#endif

/* Moves kvctl's options from a command line into @options: --tls, --cacert FILE, --cert FILE, --key FILE, --sni NAME,
 * --user NAME, --pass PASSWORD, --pass-file FILE; also as --user=NAME. Other words stay in @argv, and so does all from
 * "--" on. The options borrow their texts. KV_ERR_INVALID: the last word lacks its value. */
KV_API enum kv_err kv_options_from_args(struct kv_options *options, int *argc, char **argv);

/* Reads the addresses and files of @options without connecting. With KV_ERR_INVALID @message, which has @size bytes,
 * says what is wrong with them: the reason why kv_async_create() or kv_pool_create() refuse them. */
KV_API enum kv_err kv_options_check(const struct kv_options *options, char *message, size_t size);

#ifdef __cplusplus
}
#endif

#endif
