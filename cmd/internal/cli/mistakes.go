package cli

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/agnivade/levenshtein"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"carillon"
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
	{"convert quantize gguf", "export MODEL --format gguf"},
	{"download fetch", "pull NAME"},
	{"upload publish", "push RUN USER/NAME"},
	{"login auth", "push or pull with HF_TOKEN set, or after hf auth login"},
	{"webui ui api server", "serve MODEL"},
	{"show info", "inspect MODEL"},
	{"status", "inspect RUN, or in a cluster carillon jobs status"},
	{"list ls ps runs", "serve runs to browse runs, or in a cluster carillon jobs list"},
	{"stop kill", "jobs cancel JOB in a cluster; Ctrl-C saves and stops a local run"},
	{"version", "--version"},
}

// flagSynonyms apply only to commands that have the suggested flag. The synonyms of keys are in package recipe.
var flagSynonyms = []synonym{
	{"base-model", "--base MODEL"},
	{"lora qlora", "--method lora, and for QLoRA --set load_in_4bit=true"},
	{"methods", "--method NAMES"},
	{"label label-column target", "--output COLUMN"},
	{"text text2 text-column column", "--input COLUMNS"},
	{"output output-dir output-file out-dir save-dir outfile predictions report", "--out PATH"},
	{"resume-from-checkpoint continue", "--resume, as in: carillon train RUN --resume"},
	{"gguf quantize outtype", "--format gguf --dtype q8_0"},
	{"merge", "--format merged"},
	{"port host bind", "--listen HOST:PORT"},
	{"hub", "--listen none"},
	{"devices gpu gpus", "--hardware 8xH100"},
	{"device devices gpu gpus cpu", "--backend cuda or --backend cpu; CUDA_VISIBLE_DEVICES selects GPUs"},
	{"machines", "--nodes N"},
	{"nodes hostfile", "--hosts HOSTS"},
	{"join", "--coordinators HOSTS"},
	{"max-tokens max-length", "--max-new-tokens N"},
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

// adviceByCommand has the advice for unknown flags that applies to only one command.
var adviceByCommand = map[string]string{
	"verify --model":        "the model is an argument, and --name is its name on a server",
	"reproduce --data":      "use --set datasets.0.path=FILE",
	"reproduce --init-from": "use --set init_from=DIRECTORY",
	"pull --repo-type":      "pull takes models; carillon train NAME --base MODEL downloads a dataset itself",
	"pull --local-dir":      "omit it: pull prints the model's folder in the cache, which HF_HOME moves",
	"chat --template":       "use --generation chat_template=NAME",
	"chat --set":            "use --generation KEY=VALUE",
	"train --train":         "omit it",
	"predict --stream":      "omit it: a terminal gets a single answer while it is generated",
	"train --coordinators":  "use carillon submit for a cluster; --drill starts three coordinators here",
}

// argumentWords are flags of other programs whose values Carillon takes as positional arguments.
var argumentWords = strings.Fields(
	"adapter adapter-path adapter-name-or-path lora-model-dir run model model-path " +
		"data dataset train-file file config recipe prompt prompts")

func (s synonym) has(word string) bool { return slices.Contains(strings.Fields(s.words), word) }

// unknownCommand returns the error for a word that is no subcommand of cmd.
func unknownCommand(cmd *cobra.Command, word string) error {
	root := cmd.Root()
	for _, s := range commandSynonyms {
		if cmd == root && s.has(word) {
			return usage(cmd, "unknown command %q; use %s %s", word, root.Name(), s.replacement)
		}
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
		// The flag belongs to a subcommand that does not exist.
		return unknownCommand(cmd, cmd.Flags().Arg(0))
	}

	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		name := cmp.Or(unknown.GetSpecifiedShortnames(), unknown.GetSpecifiedName())
		if advice := adviceForFlag(cmd, name); advice != "" {
			return usage(cmd, "%v; %s", err, advice)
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
		return "it is a flag of " + strings.Join(owners, ", ")
	}
	return ""
}

// adviceForKey says how to set the recipe key with the given name or synonym. It returns "" if the command has no
// use for such a key.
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

// nearestFlags returns the flags of which a name may be a misspelling or an abbreviation.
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

// unexpectedArgument returns the error for an argument after the last one that a command takes.
func unexpectedArgument(cmd *cobra.Command, arg string) error {
	if strings.Contains(arg, "=") && hasFlag(cmd, "set") {
		return usage(cmd, "unexpected argument %q; use --set %s", arg, shellescape.Quote(arg))
	}
	return usage(cmd, "unexpected argument %q: expected %s%s", arg, cmd.Use, asIn(cmd))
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
