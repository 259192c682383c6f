/* search_query_options.c - the options of a command that concern its query. See search_query.h. */
#include "node/search/search_query.h"

#define PARAMETER_ARGUMENTS_MAX 65536u

struct search_query_options search_query_default_options(const struct document_context *context)
{
    return (struct search_query_options){
        .context = context, .dialect = 1, .scorer = slice_text("BM25STD")};
}

bool search_query_parse_option(struct search_query_options *options, struct arguments *arguments,
                               bool *is_option)
{
    *is_option = true;
    if (arguments_take(arguments, "PARAMS"))
        return arguments_list(arguments, "PARAMS", PARAMETER_ARGUMENTS_MAX, &options->parameters) &&
               (options->parameters.left % 2 == 0 ||
                arguments_fail(arguments->error, "PARAMS needs pairs of a name and a value"));
    if (arguments_take(arguments, "DIALECT"))
        return arguments_count(arguments, "DIALECT", UINT32_MAX, &options->dialect) &&
               (options->dialect - 1 < 2 ||
                arguments_fail(arguments->error, "only DIALECT 1 and 2 are supported"));
    if (arguments_take(arguments, "SCORER"))
        return arguments_text(arguments, "SCORER", &options->scorer);
    if (arguments_take(arguments, "INFIELDS"))
        return arguments_list(arguments, "INFIELDS", SCHEMA_FIELDS_MAX, &options->fields);
    *is_option = arguments_take(arguments, "VERBATIM");
    return true;
}

bool search_query_check_scorer(const struct search_query_options *options,
                               char error[ARGUMENTS_ERROR_SIZE])
{
    return slice_equal_fold(options->scorer, "BM25STD") ||
           arguments_fail(error, "SCORER '%.*s' is not supported: use BM25STD",
                          ARGUMENTS_SHOW(options->scorer));
}
