package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// These scripts run the Python side of a comparison.
const (
	jobsScript      = "test/bench/jobs.py"
	loopScript      = "test/bench/loop.py"
	trlScript       = "test/bench/answers.py"
	sentencesScript = "test/bench/sentences.py"
)

// jobs measures the commands that users run, with default settings.
type jobs struct {
	exe   string         // path of the carillon program, or "" to build it
	sms   string         // path of the SMS Spam Collection, if there is one
	data  string         // the directory that inputs.py has written, if there is one
	only  *regexp.Regexp // selects, by name, the rows of the report's tables to measure
	pairs int            // how often each row is measured, with both Carillon and Python
	dir   string         // temporary directory of the current row
}

// jobRow is one measurement, which fills one or more rows of a table.
type jobRow struct {
	name, title string
	measure     func(context.Context) ([][]string, error)
}

// notMeasured is the reason why a row cannot be measured on this machine. The table shows it in place of figures.
type notMeasured string

func (why notMeasured) Error() string { return "not measured: " + string(why) }

const (
	miniLM     = "sentence-transformers/all-MiniLM-L6-v2"
	smolLM     = "HuggingFaceTB/SmolLM2-135M-Instruct"
	distilBERT = "distilbert/distilbert-base-uncased"
	modernBERT = "answerdotai/ModernBERT-base"
	t5Small    = "google-t5/t5-small"
	granite    = "ibm-granite/granite-3.1-1b-a400m-instruct"
)

// mails holds the arguments of the email classifier of docs/start/first-model.md.
var mails = []string{"recipes/data/mails.csv", "--base", miniLM}

func (j *jobs) stepRows() (rows []jobRow) {
	full := func(args ...string) []string { return append([]string{"--set", "method=full"}, args...) }
	search := []string{"recipes/data/helpdesk.jsonl", "--base", miniLM}
	chats := func(args ...string) []string {
		return append([]string{"recipes/data/chats.jsonl", "--base", smolLM}, args...)
	}

	trainings := []training{
		{name: "mails", title: "emails, MiniLM, LoRA", window: 5, args: mails},
		{name: "sms", title: "SMS, DistilBERT, LoRA", window: 2, args: []string{j.sms, "--base", distilBERT}},
		{name: "modernbert", title: "emails, ModernBERT, LoRA", window: 1, args: []string{mails[0], "--base", modernBERT}},
		{name: "chats", title: "chats, SmolLM2, LoRA (TRL)", window: 1, args: chats(), script: trlScript},
		{name: "prompt", title: "chats, SmolLM2, prompt tuning", window: 1, args: chats("--method", "prompt")},
		{name: "prefix", title: "chats, SmolLM2, prefix tuning", window: 1, args: chats("--method", "prefix")},
		{name: "experts", title: "chats, Granite 1B with experts, LoRA", window: 1,
			args: []string{"recipes/data/chats.jsonl", "--base", granite}},
		{name: "pairs", title: "DPO, SmolLM2, LoRA (TRL)", window: 1, args: []string{"recipes/preferences.yaml"}, script: trlScript},
		{name: "sums", title: "GRPO, SmolLM2, LoRA (TRL)", window: 1, args: []string{"recipes/sums.yaml"}, script: trlScript},
		{name: "mails-full", title: "emails, MiniLM, `full`", window: 5, args: full(mails...)},
		{
			name: "contracts-full", title: "summaries, T5 small, `full`", window: 1,
			args: full("recipes/data/contracts.jsonl", "--base", t5Small),
		},
		{name: "chats-full", title: "chats, SmolLM2, `full` (TRL)", window: 1, args: full(chats()...), script: trlScript},
		{name: "search", title: "search, MiniLM, LoRA (sentence-transformers)", window: 2, args: search, script: sentencesScript},
		{name: "search-full", title: "the same, `full`", window: 2, args: full(search...), script: sentencesScript},
		{name: "mails-avx2", title: "emails, MiniLM, LoRA, AVX2 only on both sides", window: 5, args: mails, avx2: true},
	}

	for _, t := range append(trainings, j.publicTrainings()...) {
		measure := func(ctx context.Context) ([][]string, error) { return j.steps(ctx, t) }
		rows = append(rows, jobRow{name: t.name, title: t.title, measure: measure})
	}
	return rows
}

// publicTrainings returns the jobs on the datasets of inputs.py.
func (j *jobs) publicTrainings() []training {
	on := func(dataset, base string, args ...string) []string {
		if j.data == "" {
			return []string{""}
		}
		return append([]string{filepath.Join(j.data, dataset+".jsonl"), "--base", base}, args...)
	}

	return []training{
		{name: "system", title: "chats after a system prompt of 560 tokens, SmolLM2, LoRA (TRL)", window: 1,
			args: on("intents", smolLM, "--batch-size", "4"), script: trlScript},
		{name: "turns", title: "chats of 2 to 12 turns, SmolLM2, LoRA (TRL)", window: 1,
			args: on("conversations", smolLM, "--batch-size", "4"), script: trlScript},
		{name: "dpo-long", title: "DPO with long prompts, SmolLM2, LoRA (TRL)", window: 1,
			args: on("preferences", smolLM, "--batch-size", "2"), script: trlScript},
		{name: "rows-1024", title: "text in rows of 1,024 tokens, SmolLM2, LoRA", window: 1,
			args: on("reports", smolLM, "--batch-size", "2", "--set", "sequence_len=1024")},
		{name: "rows-4096", title: "text in rows of 4,096 tokens, SmolLM2, LoRA", window: 1,
			args: on("reports", smolLM, "--batch-size", "1", "--set", "sequence_len=4096")},
		{name: "mlm", title: "masked news, DistilBERT, LoRA", window: 2, args: on("news", distilBERT, "--set", "task_type=masked_lm")},
		{name: "t5-legal", title: "legal summaries, T5 small, LoRA", window: 2, args: on("summaries", t5Small)},
		{name: "pages", title: "pages, MiniLM, LoRA", window: 1, args: on("pages", miniLM, "--set", "sequence_len=512")},
		{name: "medquad", title: "medical search, MiniLM, LoRA (sentence-transformers)", window: 1,
			args: on("answers", miniLM), script: sentencesScript},
	}
}

func (j *jobs) commandRows() []jobRow {
	return []jobRow{
		{name: "command", title: commandTitle, measure: j.command},
		{name: "chat", title: chatTitle, measure: j.chat},
	}
}

func (j *jobs) fourBitRows() []jobRow {
	on := func(base string) func(context.Context) ([][]string, error) {
		return func(ctx context.Context) ([][]string, error) { return j.fourBits(ctx, base) }
	}
	return []jobRow{
		{name: "4bit-dense", title: path.Base(smolLM), measure: on(smolLM)},
		{name: "4bit-experts", title: path.Base(granite), measure: on(granite)},
	}
}

// section runs the selected measurements, and adds a section with their results to the report.
func (j *jobs) section(ctx context.Context, r *report) error {
	r.section("Default jobs vs. Trainer and PEFT")
	versions, err := j.check(ctx)
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	if j.exe == "" {
		if j.exe, err = buildCarillon(ctx, dir); err != nil {
			return err
		}
	}

	r.describeJobs(j.pairs, versions)
	head := []string{"training step", "carillon, s", "peer, s", "faster peer", "fraction of its time", "in float32", "carillon, cores",
		"peer, cores", "FLOPs over the least", "with sharing across lanes"}
	if err := j.table(ctx, r, j.stepRows(), head...); err != nil {
		return err
	}

	r.describeCommands()
	if err := j.table(ctx, r, j.commandRows(), "command", "carillon", "Python", "ratio"); err != nil {
		return err
	}

	return j.table(ctx, r, j.fourBitRows(), "a token of `chat`", "4 bits, ms", "float32, ms", "ratio")
}

// check verifies that at least one row is selected, and that Python has the required libraries. It returns the
// versions of those libraries.
func (j *jobs) check(ctx context.Context) (versions string, err error) {
	var names []string
	for _, row := range slices.Concat(j.stepRows(), j.commandRows(), j.fourBitRows()) {
		names = append(names, row.name)
	}
	if !slices.ContainsFunc(names, j.only.MatchString) {
		return "", fmt.Errorf("%q matches none of the rows %s", j.only, strings.Join(names, ", "))
	}

	out, err := exec.CommandContext(ctx, os.Getenv(pythonEnv), jobsScript, "versions").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s does not name a Python with torch, transformers and peft: %w\n%s", pythonEnv, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

func (r *report) describeJobs(pairs int, versions string) {
	r.printf("Measured with `make bench SUITE=jobs SMS=FILE DATA=DIR`; %s.", versions)
	r.printf("FILE is the [SMS Spam Collection](https://archive.ics.uci.edu/dataset/228/sms+spam+collection): " +
		"the file `SMSSpamCollection`, or a CSV file of it.")
	r.printf("All figures are wall times, and medians over %d pairs of alternating runs.\n", pairs)

	r.printf("`carillon train DATA --base MODEL` uses its default settings. " +
		"The usual trainer and a plain loop get the same examples in each step, and train the same")
	r.printf("parameters, with all cores, dynamic padding and float32. The others are paused while one side runs a few steps; " +
		"a pair covers the")
	r.printf("same steps on both sides. The first %d steps, and those with an evaluation or a checkpoint, are excluded on both sides.",
		warmUpSteps)
	r.printf("Core usage is the CPU time of all processes divided by the wall time.\n")
}

func (r *report) describeCommands() {
	r.printf("The Trainer script runs the same steps, evaluations and checkpoints, and saves the adapter. " +
		"It gets pre-tokenized examples, and")
	r.printf("writes no report. \"Cold\" is one run with an empty compilation cache; nothing is downloaded. `chat` is timed from the first")
	r.printf("to the last token of an answer, and compared with transformers' `generate` (float32, greedy), " +
		"which must give the same text.\n")
}

// table measures rows, and writes their table. It also prints each row to standard error, because a table takes minutes.
func (j *jobs) table(ctx context.Context, r *report, rows []jobRow, head ...string) error {
	all := [][]string{head}
	for _, row := range rows {
		lines, err := j.measure(ctx, row)
		if why, ok := errors.AsType[notMeasured](err); ok {
			line := make([]string, len(head))
			line[0] = row.title
			line[1] = why.Error()
			lines = [][]string{line}
		} else if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}

		for _, line := range lines {
			fmt.Fprintf(os.Stderr, "| %s |\n", strings.Join(line, " | "))
		}
		all = append(all, lines...)
	}

	r.table(all...)
	return nil
}

func (j *jobs) measure(ctx context.Context, row jobRow) (lines [][]string, err error) {
	if !j.only.MatchString(row.name) {
		return nil, notMeasured("not chosen")
	}

	if j.dir, err = os.MkdirTemp("", "bench"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(j.dir)

	return row.measure(ctx)
}

// usage is the wall time and the processor time of a piece of work, in seconds.
type usage struct{ wall, cpu float64 }

// pair holds the usage of Carillon and of Python for the same work.
type pair struct{ ours, theirs usage }

type pairs []pair

// inTurns calls ours and theirs n times each, and pairs their results. They take turns at going first.
func inTurns(n int, ours, theirs func(i int) (usage, error)) (pairs, error) {
	usages, err := inRounds(n, ours, theirs)
	if err != nil {
		return nil, err
	}
	return pairsOf(usages[0], usages[1]), nil
}

// inRounds calls each side n times, and returns the results of each. They take turns at going first.
func inRounds(n int, sides ...func(i int) (usage, error)) ([][]usage, error) {
	usages := make([][]usage, len(sides))
	for i := range n {
		seconds := make([]float64, len(sides))
		for turn := range sides {
			side := (i + turn) % len(sides)
			u, err := sides[side](i)
			if err != nil {
				return nil, err
			}

			usages[side] = append(usages[side], u)
			seconds[side] = u.wall
		}
		fmt.Fprintf(os.Stderr, "bench: round %d: %.3f s\n", i+1, seconds)
	}
	return usages, nil
}

func pairsOf(ours, theirs []usage) (all pairs) {
	for i := range ours {
		all = append(all, pair{ours: ours[i], theirs: theirs[i]})
	}
	return all
}

// cell returns the median of a figure over the pairs, for a table.
func (all pairs) cell(format string, figure func(pair) float64) string {
	return fmt.Sprintf(format, median(all.values(figure)))
}

// ratio returns the median of a ratio over the pairs and its range, for a table.
func (all pairs) ratio(figure func(pair) float64) string {
	values := all.values(figure)
	return fmt.Sprintf("%.2f (%.2f to %.2f)", median(values), slices.Min(values), slices.Max(values))
}

func (all pairs) values(figure func(pair) float64) (values []float64) {
	for _, p := range all {
		values = append(values, figure(p))
	}
	return values
}

// share returns Carillon's wall time as a fraction of Python's.
func (p pair) share() float64 { return p.ours.wall / p.theirs.wall }
