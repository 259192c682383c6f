/* The stems that every node must compute. */
#include "node/search/stemmer.h"
#include "tests/test.h"

/* A language, words from Snowball's test vocabularies, and their stems in Snowball 2.2. Where release 3.0 or 3.1 stems
 * some words differently, the first is one of those. */
static const char *const known[][3] = {
    {"arabic", "وكخنقكم متسرعان فلتركنني", "كخنق متسرع لتر"},
    {"armenian", "դաշտանի շարքերում բոզոնները", "դաշտ շարքեր բոզոն"},
    {"basque", "jipoitu zulatzen eskubidea", "jip zula esku"},
    {"catalan", "adreçats matinal repetit", "adreç matin repet"},
    {"danish", "sulte hersker jenhuler", "sult hersk jenhul"},
    {"dutch", "spiedende linne vloeien", "spiedend linn vloei"},
    {"english", "erring organized diverged", "er organ diverg"},
    {"finnish", "agathon brusca hiljaisia", "agathon brusc hiljais"},
    {"french", "palais niais confier", "pal ni confi"},
    {"german", "möbeln neiget zuwege", "mobeln neiget zuweg"},
    {"greek", "επιλογήν αιχμή ασβέστης", "επιλογην αιχμ ασβεστ"},
    {"hindi", "प्लाज़ा गढ़िया साहिबजादे", "प्लाज़ गढ़िय साहिबजाद"},
    {"hungarian", "behozza addigi műsoruk", "behozz addig műsor"},
    {"indonesian", "pemuasan mengira discovery", "puas ira scovery"},
    {"irish", "mbladar phara rolláil", "bladar para roll"},
    {"italian", "distesi farsetto ciance", "distes farsett cianc"},
    {"lithuanian", "bunkeriai karingas negalinti", "bunk kar negal"},
    {"nepali", "सक्नेछ उचाइमा घरहरूमै", "सक् उचाइ घर"},
    {"norwegian", "ymers tvers uklar", "ymer tver ukl"},
    {"portuguese", "pediam sairiam preparar", "ped sair prepar"},
    {"romanian", "divorţ simţi exaspera", "divorţ simţ exasper"},
    {"russian", "бывалое уволь умная", "бывал увол умн"},
    {"serbian", "biranjem kasarnama periodici", "biran kasarn periodic"},
    {"spanish", "enamorado acero cuento", "enamor acer cuent"},
    {"swedish", "könet tåget utöfver", "könet tåget utöfv"},
    {"tamil", "எட்ஜை அகன்றத் ஜிட்டா", "எட்ஜ் அகன்ற ஜிடு"},
    {"turkish", "formunu keman suçlaması", "form kema suçlamas"},
    {"yiddish", "פֿערטס מיטגעבן געהורטס", "פער מיטגעב הור"},
};

TEST(stemmer, every_language_has_the_stems_of_snowball_2_2)
{
    EXPECT_TEXT(STEMMER_RULES, "snowball-2.2");
    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++) {
        char error[ARGUMENTS_ERROR_SIZE];
        const char *language = NULL;
        const struct slice name = slice_text(known[i][0]);
        EXPECT_TRUE(stemmer_parse_language(
            &(struct arguments){.at = &name, .left = 1, .error = error}, &language));

        struct sb_stemmer *stemmer = stemmer_create(language);
        struct buf stems = {0};
        for (const char *word = known[i][1]; *word != 0; word += *word == ' ') {
            const struct slice stem = stemmer_stem(stemmer, slice_of(word, strcspn(word, " ")));
            word += strcspn(word, " ");
            buf_append(&stems, stem.data, stem.size);
            buf_u8(&stems, (uint8_t)*word);
        }
        EXPECT_TEXT((const char *)stems.data, known[i][2]);
        buf_close(&stems);
        stemmer_destroy(stemmer);
    }
}
