package cli

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"carillon"
	"carillon/data/records"
	"carillon/internal/shell"
	"carillon/job/recipe"
)

// A synonym maps commands or flags of other programs to Carillon's. It only improves the error message: the other
// programs' words are never accepted.
type synonym struct {
	words       string // the other programs' words, separated by spaces
	replacement string // what to type instead
}

var commandSynonyms = []synonym{
	{"generate infer inference classify embed", "predict MODEL TEXT"},
	{"run", "chat MODEL, carillon predict MODEL TEXT, or carillon train RECIPE"},
	{"finetune fine-tune tune fit sft dpo grpo", "train DATA --base MODEL"},
	{"resume continue", "train RUN --resume"},
	{"import", "train RECIPE, which names each key of another trainer that must change"},
	{"preprocess validate", "preview RECIPE"},
	{"evaluate test score", "eval MODEL DATA"},
	{"merge merge-lora fuse", "export MODEL --format merged"},
	{"convert quantize gguf create", "export MODEL --format gguf"},
	{"download fetch", "pull NAME"},
	{"upload publish", "push RUN USER/NAME"},
	{"login auth", "push or pull with HF_TOKEN set, or after hf auth login"},
	{"webui ui api server", "serve MODEL"},
	{"show info", "inspect MODEL"},
	{"status", "inspect RUN, or in a cluster carillon jobs status"},
	{"list ls ps runs models tensorboard dashboard", "serve runs to browse runs, or in a cluster carillon jobs list"},
	{"stop kill", "jobs cancel JOB in a cluster; Ctrl-C saves and stops a local run"},
	{"rm delete clean", "checkpoints prune to free space, or delete the run's directory"},
	{"config configure setup new", "init DATA --base MODEL"},
	{"env", "doctor"},
	{"version", "--version"},
}

// flagSynonyms maps other programs' flags to Carillon's. An entry applies only to commands that have the flag with
// which its replacement begins. Synonyms of recipe keys are in package recipe.
var flagSynonyms = []synonym{
	{"base-model", "--base MODEL"},
	{"lora qlora", "--method lora, and for QLoRA --set load_in_4bit=true"},
	{"methods", "--method NAMES"},
	{"label label-column label-col target", "--output COLUMN"},
	{"text text2 text-column text-col column", "--input COLUMNS"},
	{"output output-dir output-file out-dir save-dir outfile predictions report", "--out PATH"},
	{"resume-from-checkpoint continue", "--resume, as in: carillon train RUN --resume"},
	{"gguf quantize quantization quant outtype", "--format gguf --dtype q8_0"},
	{"merge", "--format merged"},
	{"port host bind", "--listen HOST:PORT"},
	{"hub", "--listen none"},
	{"devices gpu gpus", "--hardware 8xH100"},
	{"device devices gpu gpus cpu cuda no-cuda use-cpu", "--backend cuda or --backend cpu; CUDA_VISIBLE_DEVICES selects GPUs"},
	{"machines num-machines nproc-per-node num-gpus world-size", "--nodes N"},
	{"nodes hostfile", "--hosts HOSTS"},
	{"join master-addr master-port rdzv-endpoint address coordinator", "--coordinators HOSTS"},
	{"max-tokens max-length num-predict", "--max-new-tokens N"},
	{"max-model-len ctx-size num-ctx", "--max-prompt-tokens N"},
	{"ssl-certfile ssl-keyfile", "--https-cert FILE --https-key FILE"},
	{"temp", "--temperature NUMBER"},
	{"stop", "--generation stop_strings=TEXT"},
	{"system-prompt", "--system TEXT"},
	{"budget timeout", "--time-limit TIME"},
	{"yes discard unlock no-cluster", "--force"},
	{"tls-ca tls-cert tls-key", "--tls DIRECTORY, with ca.crt, tls.crt and tls.key in it"},
	{"ca", "--dir DIRECTORY"},
	{"permanent", "--ttl never"},
	{"index-url", "--from URL"},
	{"from", "--steps FIRST..LAST"},
	{"srun", "--ssh COMMAND"},
	{"system", "--global"},
	{"debug log-level", "--verbose"},
}

// adviceByCommand maps "COMMAND --FLAG" to the advice for an unknown flag of that particular command.
var adviceByCommand = map[string]string{
	"verify --model":        "the model is an argument, and --name is its name on a server",
	"reproduce --data":      "use --set datasets.0.path=FILE",
	"reproduce --init-from": "use --set init_from=DIRECTORY",
	"pull --repo-type":      "pull takes models; carillon train NAME --base MODEL downloads a dataset itself",
	"pull --local-dir":      "omit it: pull prints the model's directory in the cache, which HF_HOME moves",
	"pull --token":          useToken,
	"pull --revision":       "write NAME@REVISION",
	"chat --template":       "use --generation chat_template=NAME",
	"chat --set":            "use --generation KEY=VALUE",
	"train --train":         "omit it",
	"predict --stream":      "omit it: a terminal gets a single answer while it is generated",
	"train --coordinators":  "use carillon submit for a cluster; --drill starts three coordinators here",
}

// foreignFlags holds the advice for other programs' flags for which Carillon has no equivalent flag.
var foreignFlags = []struct {
	ifFlag string // the advice applies only to commands that define this flag
	names  string // regular expression that must match the whole name of the unknown flag
	advice string
}{
	{"epochs", `(val|valid|validation|eval|test|dev)(-(file|data|dataset|set|path)s?)*`, useValidationFile},
	{"epochs", `per-(device|gpu)-train-batch-size`, "use --batch-size, the number of examples in a step on all devices together"},
	{"epochs", `4-?bit|bits|quantize|quantization`, "use --set load_in_4bit=true"},
	{"epochs", `8-?bit`, "use --set load_in_8bit=true"},
	{"epochs", `dry-run`, "carillon train RECIPE --dry-run checks the recipe and the data, and starts nothing"},
	{"base", `(hf-|hub-|use-auth-)?token`, useToken},
	{"public", `(hf-|hub-)?token`, useToken},
	{"public", `private`, "omit it: a repository is private unless you add --public"},
	{"generation", `batch-size`, "omit it"},
	{"kl", `tasks?|benchmarks?`, "eval takes a file; for lm-eval's benchmarks, use carillon export MODEL --format merged"},
	{"https-cert", `api-key`, "carillon serve keys create NAME makes a key"},
	{"https-cert", `lora-modules|enable-lora|served-model-name`, "give each model or adapter as an argument, NAME=MODEL"},
	{"https-cert", `.*-parallel-size|gpu-memory-utilization|dtype`, "omit it, or serve the result of carillon export with vLLM"},
	{"offline", `trust-remote-code`, "omit it: a model's own code is never run"},
}

const (
	useValidationFile = "for a validation file, use --set 'test_datasets={path: FILE}'"
	useToken          = "set HF_TOKEN, or run hf auth login"
)

// valueExamples maps a pflag type name to a description of its valid values, for error messages.
var valueExamples = map[string]string{
	"bool":     "true or false",
	"int":      "an integer, such as 8",
	"uint64":   "a non-negative integer, such as 42",
	"float64":  "a number, such as 0.5",
	"duration": "a time with its unit, such as 90s, 10m or 2h",
}

// argumentWords are flags of other programs whose values Carillon takes as positional arguments.
var argumentWords = strings.Fields(
	"adapter adapter-path adapter-name-or-path lora-model-dir run model model-path " +
		"data dataset dataset-name data-path train-data train-file input-file file config recipe prompt prompts repo repo-id")

func (s synonym) has(word string) bool { return slices.Contains(strings.Fields(s.words), word) }

// unknownCommand returns the error for a word that is no subcommand of cmd.
func unknownCommand(cmd *cobra.Command, word string) error {
	root := cmd.Root()
	for _, s := range commandSynonyms {
		if cmd == root && s.has(word) {
			return usage(cmd, "unknown command %q; use %s %s", word, root.Name(), s.replacement)
		}
	}

	if cmd == root && (isYAML(word) || records.IsFileName(word)) {
		return usage(cmd, "unknown command %q; use %s train %s", word, root.Name(), shell.Quote(shell.Path(word)))
	}
	if paths := commandsNamed(cmd, word); paths != nil {
		return usage(cmd, "unknown command %q; use %s", word, strings.Join(paths, " or "))
	}
	if near := cmd.SuggestionsFor(word); len(near) > 0 {
		return usage(cmd, "unknown command %q; did you mean %s?", word, strings.Join(near, " or "))
	}
	if elsewhere := commandsNamed(root, word); len(elsewhere) == 1 {
		return usage(cmd, "unknown command %q; use %s", word, elsewhere[0])
	}
	return usage(cmd, "unknown command %q: expected a command%s", word, asIn(cmd))
}

// commandsNamed returns the paths of all commands below cmd that have the given name.
func commandsNamed(cmd *cobra.Command, name string) (paths []string) {
	for _, sub := range cmd.Commands() {
		if sub.Name() == name {
			paths = append(paths, sub.CommandPath())
		}
		paths = append(paths, commandsNamed(sub, name)...)
	}
	return paths
}

// flagError returns the error for flags that cannot be parsed.
func flagError(cmd *cobra.Command, err error) error {
	if isParent(cmd) && cmd.Flags().NArg() > 0 {
		// In `carillon trian --base x`, the real mistake is the unknown command, so report that instead of the flag.
		return unknownCommand(cmd, cmd.Flags().Arg(0))
	}

	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		name := cmp.Or(unknown.GetSpecifiedShortnames(), unknown.GetSpecifiedName())
		if advice := adviceForFlag(cmd, name); advice != "" {
			return usage(cmd, "%v; %s", err, advice)
		}
	}

	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		flag := invalid.GetFlag()
		if example := valueExamples[flag.Value.Type()]; example != "" {
			return usage(cmd, "--%s: found %q; expected %s", flag.Name, invalid.GetValue(), example)
		}
	}
	return usage(cmd, "%v", err)
}

// adviceForFlag says what to type in place of an unknown flag, or returns "".
func adviceForFlag(cmd *cobra.Command, name string) string {
	name = strings.ReplaceAll(name, "_", "-")
	key := strings.ReplaceAll(name, "-", "_")
	trains := hasFlag(cmd, "epochs")

	for _, s := range flagSynonyms {
		suggested := strings.Trim(strings.Fields(s.replacement)[0], "-,")
		if s.has(name) && hasFlag(cmd, suggested) {
			return "use " + s.replacement
		}
	}

	for _, foreign := range foreignFlags {
		applies := hasFlag(cmd, foreign.ifFlag) && !hasFlag(cmd, name)
		if applies && regexp.MustCompile("^("+foreign.names+")$").MatchString(name) {
			return foreign.advice
		}
	}

	isKeyOfTraining := trains && (strings.Contains(name, "model") || strings.Contains(name, "adapter"))
	switch {
	case hasFlag(cmd, name):
		return "use --" + name
	case adviceByCommand[cmd.Name()+" --"+name] != "":
		return adviceByCommand[cmd.Name()+" --"+name]
	case isParent(cmd):
		return "a command comes first" + asIn(cmd)
	case slices.Contains(argumentWords, name) && !isKeyOfTraining:
		return "it is an argument of " + cmd.Use + asIn(cmd)
	case hasFlag(cmd, "generation") && slices.Contains(new(carillon.GenerationConfig).Keys(), key):
		return "use --generation " + key + "=VALUE"
	case hasFlag(cmd, "set"):
		if advice := adviceForKey(cmd, key, trains); advice != "" {
			return advice
		}
	}

	if near := nearestFlags(cmd, name); near != nil {
		return "did you mean " + strings.Join(near, " or ") + "?"
	}
	if owners := commandsWithFlag(cmd.Root(), name); owners != nil {
		return "omit it: it is a flag of " + strings.Join(owners, ", ")
	}
	if trains {
		return "settings without a flag take --set KEY=VALUE, and carillon train with --dry-run lists them"
	}
	return ""
}

// adviceForKey handles an unknown flag that is named like a recipe key, with advice such as "use --set KEY=VALUE".
// It returns "" if there is no such key, or if the key affects only training and the command does not train.
func adviceForKey(cmd *cobra.Command, name string, trains bool) string {
	key, foreign := recipe.KeyFor(name)
	switch {
	case foreign != nil && trains:
		return foreign.Error()
	case key == "", !trains && recipe.IsForTraining(key):
		return ""
	case key == "base_model":
		return "use --base MODEL"
	}

	advice := "use --set " + key + "=VALUE"
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if keyOf(f) == key {
			advice = "use --" + f.Name
		}
	})
	return advice
}

// nearestFlags returns the flags that the user may have meant, if name is misspelled or abbreviated.
func nearestFlags(cmd *cobra.Command, name string) (near []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		isTypo := levenshtein.ComputeDistance(name, f.Name) <= min(2, len(name)/3)
		if isTypo || strings.HasPrefix(f.Name, name) {
			near = append(near, "--"+f.Name)
		}
	})
	return near
}

func commandsWithFlag(root *cobra.Command, name string) (paths []string) {
	for _, sub := range root.Commands() {
		if hasFlag(sub, name) {
			paths = append(paths, sub.CommandPath())
		}
	}
	return paths
}

// unexpectedArgument returns the error for a surplus positional argument.
func unexpectedArgument(cmd *cobra.Command, arg string) error {
	if advice := adviceForArgument(cmd, arg); advice != "" {
		return usage(cmd, "unexpected argument %q; %s", arg, advice)
	}
	return usage(cmd, "unexpected argument %q: expected %s%s", arg, cmd.Use, asIn(cmd))
}

// adviceForArgument says what to type in place of a surplus argument, or returns "".
func adviceForArgument(cmd *cobra.Command, arg string) string {
	flags := cmd.Flags()
	changes, _ := flags.GetStringArray("set") // A command without --set has no changes.
	bareKey := slices.IndexFunc(changes, func(change string) bool { return !strings.Contains(change, "=") })
	isSecondDataFile := records.IsFileName(arg) && records.IsFileName(flags.Arg(0))

	switch {
	case strings.Contains(arg, "=") && hasFlag(cmd, "set"):
		return "use --set " + shell.Quote(arg)
	case bareKey >= 0:
		return "use --set " + shell.Quote(changes[bareKey]+"="+arg)
	case strings.EqualFold(arg, "true"), strings.EqualFold(arg, "false"):
		return "a flag that turns something on takes no value"
	case isSecondDataFile && hasFlag(cmd, "epochs"):
		return useValidationFile + "; for several training files, use a pattern in quotes, such as 'data/*.csv'"
	case flags.Changed("resume"):
		return "--resume takes no value: it continues from the run's newest checkpoint"
	case cmd.Name() == "node":
		return "name the coordinators with --coordinators"
	}

	// Python's argparse separates the items of a list by spaces.
	advice := ""
	flags.Visit(func(f *pflag.Flag) {
		if takesList(f) {
			first := strings.Trim(f.Value.String(), "[]")
			advice = "if it is part of a list, use commas: --" + f.Name + " " + shell.Quote(first+","+arg)
		}
	})
	return advice
}

// takesList reports whether a flag takes several items, separated by commas. The flags that it names are strings, because
// they also accept a file, an environment variable or a word such as "all".
func takesList(f *pflag.Flag) bool {
	return f.Value.Type() == "stringSlice" || slices.Contains([]string{"hosts", "coordinators", "devices"}, f.Name)
}

// asIn returns ", as in: " followed by the command's first example, or "" if it has none.
func asIn(cmd *cobra.Command) string {
	if cmd.Example == "" {
		return ""
	}

	first, _, _ := strings.Cut(cmd.Example, "\n")
	return ", as in: " + strings.TrimSpace(first)
}

func hasFlag(cmd *cobra.Command, name string) bool { return cmd.Flags().Lookup(name) != nil }
