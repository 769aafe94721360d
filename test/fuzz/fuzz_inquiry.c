/*
 * fuzz_inquiry.c
 *	  Fuzz target: login inquiries and their answers (src/features/proxy/proxy_inquiry.c).
 *
 * The input is parsed both as the options of a connection to the leader and as the leader's answer.
 * An answer must be accepted only for its own inquiry, must survive a round trip, and must never
 * carry the password verifier of a privileged role.  Encryption is stubbed out; fuzz_encrypt.c
 * covers it.
 */
#include "server.h"

#include "../../src/features/proxy/proxy_client_info_encoding.c"	/* NOLINT(bugprone-suspicious-include) */
#include "../../src/features/proxy/proxy_inquiry.c" /* NOLINT(bugprone-suspicious-include) */

#define INQUIRY		INQUIRY_HEADER "3:app\n4:shop\n5:1 2 3\n"

static const PgqLoginProfile sample = {
	.role = 16384,.database = 5,.verifier = "SCRAM-SHA-256$4096:c2FsdA==$a2V5:a2V5",.allow_proxy = true
};
static PgqLoginProfile in_catalogs;

char *
pgq_seal_string(PgqKeyPurpose purpose, const char *text)
{
	fuzz_require(purpose == PGQ_KEY_TICKET);
	return pstrdup(text);
}

char *
pgq_unseal_string(PgqKeyPurpose purpose, const char *sealed)
{
	return pgq_seal_string(purpose, sealed);
}

bool
RecoveryInProgress(void)
{
	return false;
}

void
pgq_proxy_read_profile(const char *role, const char *database, PgqLoginProfile *profile)
{
	fuzz_require(strlen(role) + strlen(database) < FUZZ_INPUT_MAX);
	*profile = in_catalogs;
}

void
pgq_proxy_read_privileges(PgqLoginProfile *profile)
{
	profile->is_privileged = in_catalogs.is_privileged;
}

/* Return the answer of a leader whose catalogs contain *profile, or NULL. */
static char *
ask_leader(char *options, const PgqLoginProfile *profile)
{
	Port		port = {.cmdline_options = options};

	in_catalogs = *profile;
	return pgq_proxy_answer_inquiry(&port);
}

static void
check_round_trip(const char *inquiry, const char *answer, const PgqLoginProfile *profile)
{
	PgqLoginProfile again;

	sent_inquiry = "another inquiry";
	fuzz_require(!pgq_proxy_parse_answer(answer, &again));
	sent_inquiry = inquiry;
	fuzz_require(pgq_proxy_parse_answer(answer, &again));
	fuzz_require(again.role == profile->role && again.database == profile->database);
	fuzz_require(again.connect_to == profile->connect_to && again.allow_proxy == profile->allow_proxy);
	fuzz_require(again.is_privileged == profile->is_privileged && again.is_monitor == profile->is_monitor);
	if (profile->is_privileged || profile->verifier == NULL)
		fuzz_require(again.verifier == NULL);
	else
		fuzz_require(again.verifier != NULL && strcmp(again.verifier, profile->verifier) == 0);
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char	   *text = pnstrdup((const char *) bytes, size);
	const char *answer = ask_leader(text, &sample);
	PgqLoginProfile profile;
	bool		is_answer;

	if (answer != NULL)
		check_round_trip(strstr(text, INQUIRY_OPTION) + strlen(INQUIRY_OPTION), answer, &sample);
	sent_inquiry = INQUIRY;
	is_answer = pgq_proxy_parse_answer(text, &profile);
	if (is_answer)
		check_round_trip(INQUIRY, ask_leader(INQUIRY_OPTION INQUIRY, &profile), &profile);
	fuzz_release();
	return answer != NULL || is_answer;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	PgqLoginProfile profile = sample;
	char	   *options = "-c a=b -c " INQUIRY_OPTION INQUIRY;

	profile.is_privileged = number == 2;
	if (number > 2)
		return 0;
	return strlcpy((char *) bytes, number == 0 ? options : ask_leader(options, &profile), FUZZ_INPUT_MAX);
}

/*
 * Invalid inputs: an inquiry without a database, an answer in place of an inquiry, and a truncated
 * answer.
 */
size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		INQUIRY_OPTION INQUIRY_HEADER "3:app\n", INQUIRY_OPTION ANSWER_HEADER "3:app\n4:shop\n"
	};

	if (number < (int) lengthof(texts))
		return strlcpy((char *) bytes, texts[number], FUZZ_INPUT_MAX);
	return number == lengthof(texts) ? fuzz_seed(1, bytes) - 1 : 0;
}
