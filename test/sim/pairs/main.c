/*
 * main.c
 *	  quorum_pairs: run pairs of lasting faults, and report those after which commits do not resume.
 *
 * The exit status is 0 if all results are as oracle.c expects, 1 for a usage error, and otherwise
 * 2.
 */
#include <getopt.h>
#include <stdlib.h>
#include <string.h>

#include "pairs.h"

#define GAP				20		/* seconds between the faults, unless they come together */
#define SLOWEST_SHOWN	5

typedef struct Served
{
	Pair		pair;
	SimTime		pause;
} Served;

static const char *const result_names[RESULT_KINDS] = {
	"serves", "none-can", "outvoted", "STALL", "MISELECTED", "CHURN", "BROKEN"
};

static Cluster cluster;
static Fault faults[PAIRS_FAULTS_MAX];
static int	fault_count;
static long percent = 100;		/* percentage of the pairs to run */
static const char *only;		/* run only pairs with a fault whose name contains this */
static bool verbose;
static Pair single;				/* the one pair that the command line names */

static int	counts[RESULT_KINDS];
static Served served[2 * PAIRS_FAULTS_MAX * PAIRS_FAULTS_MAX];	/* pairs that recovered without a copy */
static int	served_count;
static SimTime longest_beside_copy;

static void
usage(void)
{
	fprintf(stderr,
			"usage: quorum_pairs [OPTION]... 3|5|2w                   all pairs\n"
			"       quorum_pairs [OPTION]... 3|5|2w FAULT GAP FAULT   one, with its trace: all:A-B 20 'wal:C>A'\n"
			"  --seed N       of delays, ranks and the sample\n"
			"  --loss N       percent of the messages on the quorum port that are lost\n"
			"  --copy N       seconds that a slow copy takes\n"
			"  --vote N       milliseconds that storing a vote may take\n"
			"  --probed       members know at once from which members they cannot stream\n"
			"  --manual       for one pair: automatic failover is off\n"
			"  --absent       for one pair: the last member is down\n"
			"  --percent N    run only a sample of the pairs\n"
			"  --only TEXT    run only pairs with a fault whose name contains the text\n"
			"  --verbose      print every result\n");
	exit(SIM_USAGE);
}

static long
number(const char *text, long max)
{
	char	   *end;
	long		value = strtol(text, &end, 0);

	if (end == text || *end != '\0' || value < 0 || value > max)
		usage();
	return value;
}

/* Parse the command line.  The lease and the promotion limit have the server's default values. */
static void
parse_options(int argc, char **argv)
{
	static const struct option known[] = {
		{"seed", required_argument, NULL, 's'}, {"loss", required_argument, NULL, 'l'},
		{"copy", required_argument, NULL, 'c'}, {"percent", required_argument, NULL, 'p'},
		{"vote", required_argument, NULL, 't'}, {"probed", no_argument, NULL, 'b'},
		{"manual", no_argument, NULL, 'm'}, {"absent", no_argument, NULL, 'a'},
		{"only", required_argument, NULL, 'o'}, {"verbose", no_argument, NULL, 'v'}, {0}
	};
	SimOptions *options = &cluster.options;
	int			option;

	*options = (SimOptions) {
		.seed = 1,.auto_rewind = true,.unattended = true,.early_wal = true,
			.lease = 2 * SIM_SECOND,.heartbeat = 400 * SIM_MS,.promotion_limit = 60 * SIM_SECOND,
			.duration = QUORUM_NEVER,.delay = {200, 300},.fsync = {300, 500},
			.boot = {200 * SIM_MS, 400 * SIM_MS},.promote = {10 * SIM_MS, 20 * SIM_MS},
			.rewind = {500 * SIM_MS, SIM_SECOND},.commit_every = PAIRS_STEP
	};
	memset(options->priority, 100, sizeof(options->priority));
	cluster.copy_time = 90 * SIM_SECOND;
	while ((option = getopt_long(argc, argv, "", known, NULL)) != -1)
	{
		if (option == 's')
			options->seed = (uint64_t) number(optarg, INT32_MAX);
		else if (option == 'l')
			options->loss_ppm = (int) number(optarg, 50) * 10000;
		else if (option == 'c')
			cluster.copy_time = number(optarg, 3600) * SIM_SECOND;
		else if (option == 't')
			cluster.slow_vote = number(optarg, 10000) * SIM_MS;
		else if (option == 'b')
			cluster.probed = true;
		else if (option == 'm')
			single.manual = true;
		else if (option == 'a')
			single.absent = true;
		else if (option == 'p')
			percent = number(optarg, 100);
		else if (option == 'o')
			only = optarg;
		else if (option == 'v')
			verbose = true;
		else
			usage();
	}
	if (optind != argc - 1 && optind != argc - 4)
		usage();
	options->witnesses = strcmp(argv[optind], "2w") == 0;
	options->nodes = options->members = options->witnesses > 0 ? 3 : (int) number(argv[optind], 5);
	if (options->nodes != 3 && options->nodes != 5)
		usage();
}

static const Fault *
fault_named(const char *name)
{
	for (int i = 0; i < fault_count; i++)
	{
		if (strcmp(faults[i].name, name) == 0)
			return &faults[i];
	}
	fprintf(stderr, "this cluster has no fault \"%s\"\n", name);
	exit(SIM_USAGE);
}

static void
run_and_count(Pair pair)
{
	Outcome		outcome;

	pair_run(&cluster, &pair, &outcome);
	counts[outcome.result]++;
	if (outcome.result == RESULT_SERVES && !outcome.needed_copy)
		served[served_count++] = (Served) {pair, outcome.pause};
	else if (outcome.pause - cluster.copy_time > longest_beside_copy)
		longest_beside_copy = outcome.pause - cluster.copy_time;
	if (outcome.result >= RESULT_STALL || verbose)
		printf("%-8s %s %d %s%s%s  %s\n", result_names[outcome.result], pair.first->name, pair.gap,
			   pair.second->name, pair.manual ? " --manual" : "", pair.absent ? " --absent" : "",
			   outcome.detail);
}

/*
 * Return true if the pair is also run with manual failover, and with an absent member.  Elections
 * beside a backlog are decided by a single voter only then.
 */
static bool
has_variants(const Fault *first, const Fault *second)
{
	return (fault_concerns_replay(first) || (first->kind == FAULT_HUNG && first->a != 0)) &&
		(fault_concerns_replay(second) || second->kind == FAULT_DOWN);
}

/* Run the selected pairs.  A fault paired with itself is a single fault, and is always sampled. */
static void
run_all(void)
{
	QuorumRandom random;

	quorum_random_seed(&random, cluster.options.seed);
	for (int i = 0; i < fault_count * fault_count; i++)
	{
		const Fault *first = &faults[i / fault_count];
		const Fault *second = &faults[i % fault_count];

		if (!faults_are_canonical(&cluster.options, first, second) ||
			(only != NULL && strstr(first->name, only) == NULL && strstr(second->name, only) == NULL))
			continue;
		for (int gap = 0; gap <= (first == second ? 0 : GAP); gap += GAP)
		{
			for (int variant = 0; variant < (has_variants(first, second) ? 4 : 1); variant++)
			{
				if ((first == second && variant == 0) || quorum_random_between(&random, 1, 100) <= percent)
					run_and_count((Pair) {first, gap, second, (variant & 1) != 0, (variant & 2) != 0});
			}
		}
	}
}

static int
compare_pauses(const void *a, const void *b)
{
	SimTime		difference = ((const Served *) b)->pause - ((const Served *) a)->pause;

	return (difference > 0) - (difference < 0);
}

static void
print_pauses(void)
{
	int			paused = 0;
	SimTime		median;

	qsort(served, (size_t) served_count, sizeof(Served), compare_pauses);
	while (paused < served_count && served[paused].pause > 0)
		paused++;
	median = served[paused / 2].pause;
	for (int i = 0; i < paused && i < SLOWEST_SHOWN; i++)
		printf("slowest  %s %d %s  after %.1f s\n", served[i].pair.first->name, served[i].pair.gap,
			   served[i].pair.second->name, (double) served[i].pause / SIM_SECOND);
	printf("%d served without a pause; %d paused, median %.1f s; %d waited for a copy or a replay, and at most %.1f s more\n",
		   served_count - paused, paused, (double) median / SIM_SECOND,
		   counts[RESULT_SERVES] - served_count, (double) longest_beside_copy / SIM_SECOND);
}

int
main(int argc, char **argv)
{
	parse_options(argc, argv);
	fault_count = faults_list(&cluster.options, faults);
	cluster.sim = sim_create();
	if (optind == argc - 4)
	{
		cluster.sim->log_to = stdout;
		cluster.sim->log_coarse = verbose = true;
		single.first = fault_named(argv[optind + 1]);
		single.gap = (int) number(argv[optind + 2], 3600);
		single.second = fault_named(argv[optind + 3]);
		run_and_count(single);
	}
	else
	{
		cluster.sim->quiet = true;
		run_all();
		print_pauses();
		for (Result result = 0; result < RESULT_KINDS; result++)
			printf("%s %d%s", result_names[result], counts[result], result == RESULT_BROKEN ? "\n" : ", ");
	}
	for (Result result = RESULT_STALL; result < RESULT_KINDS; result++)
	{
		if (counts[result] > 0)
			return SIM_LIVENESS;
	}
	return SIM_OK;
}
