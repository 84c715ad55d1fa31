package translate

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// someValues has values of each type, and those that rules look for.
const someValues = `all: [true, false, 0, -1, 3, 10, 0.25, x, y, [x, y], [embed_tokens], {x: 1}, lora, full, pt, sft, constant, cosine, adamw_torch, llama3, chatml,
  jinja, chat_template, alpaca, sharegpt, "train[:5]", train, turn, data, other, plain, "{instruction}!", "{instruction} {input}", user, history]`

// sample is a recipe, and the only entry of its dataset_info.json.
type sample struct{ Recipe, Entry values }

// randomSample puts keys of the table, keys of Carillon and unknown keys into a small recipe.
func randomSample(t *testing.T, random *rand.Rand, choices []any) sample {
	p := []program{axolotl, llamaFactory}[random.IntN(2)]
	s := sample{parse(t, map[program]string{axolotl: ax, llamaFactory: lf}[p]), values{"file_name": "a.json"}}
	if p == axolotl && random.IntN(2) == 0 {
		s.Recipe["adapter"] = "lora"
	}
	rows := append(slices.Clone(table), row{of: both, keys: "learning_rate seed deepspeed new_key"}, row{
		of: axolotl, keys: "datasets.name datasets.new_key",
	})
	rows = slices.DeleteFunc(rows, func(r row) bool { return r.of&p == 0 })
	near := random.IntN(len(rows)) // rows that depend on each other are neighbours
	for range 1 + random.IntN(4) {
		keys := strings.Fields(rows[(near+random.IntN(6))%len(rows)].keys)
		s.set(strings.ReplaceAll(keys[random.IntN(len(keys))], "*", "x"), choices[random.IntN(len(choices))])
	}
	return s.clone(t)
}

func (s sample) clone(t *testing.T) sample {
	text, _ := json.Marshal(s) // YAML, too
	all := parse(t, string(text))
	return sample{all["Recipe"].(values), all["Entry"].(values)}
}

// set changes a key by its name in the table, or its path in notes. nil removes it.
func (s sample) set(key string, value any) {
	names, in := strings.Split(strings.NewReplacer("[0]", "", "[plain]", "").Replace(key), "."), s.Recipe
	if names[0] == "dataset" && len(names) > 1 {
		names, in = names[1:], s.Entry
	}
	for _, name := range names[:len(names)-1] {
		var inner values
		if list := listOf(in[name]); len(list) > 0 {
			inner, _ = list[0].(values)
		}
		if inner = maps.Clone(inner); inner == nil {
			inner = values{}
		}
		in[name] = inner
		in = inner
	}
	in[names[len(names)-1]] = value
}

func (s sample) imported(t *testing.T) (string, []Note, error) {
	text, _ := json.Marshal(values{"plain": s.Entry})
	if err := os.WriteFile("data/dataset_info.json", text, 0o644); err != nil {
		t.Fatal(err)
	}
	return imported(t, s.Recipe)
}

// unaccounted returns the keys that have no note, and are not inside a key that has one.
func unaccounted(at string, value any, noted map[string]int) (keys []string) {
	if noted[at] > 0 || value == nil {
		return nil
	}
	switch v := value.(type) {
	case values:
		if strings.HasSuffix(at, "datasets") {
			at += "[0]"
		}
		for name, inner := range v {
			keys = append(keys, unaccounted(join(at, name), inner, noted)...)
		}
		return keys
	case []any:
		for i, inner := range v {
			keys = append(keys, unaccounted(fmt.Sprintf("%s[%d]", at, i), inner, noted)...)
		}
		return keys
	}
	return []string{at}
}

// has reports whether a result has a key, such as datasets[0].split.
func has(result any, key string) bool {
	for name := range strings.SplitSeq(strings.ReplaceAll(key, "[0]", ""), ".") {
		in, _ := listOf(result)[0].(values)
		if result = in[name]; result == nil {
			return false
		}
	}
	return true
}

// Every key has one note, and the note is true: what is kept is in the result, what is harmless can be removed without
// changing it, and there is a result unless a key is refused.
func TestEveryKeyIsAccountedFor(t *testing.T) {
	inProject(t)
	random, choices, seen := rand.New(rand.NewPCG(1, 2)), parse(t, someValues)["all"].([]any), map[Fate]int{}
	for range 500 {
		s := randomSample(t, random, choices)
		result, notes, err := s.imported(t)
		noted := map[string]int{}
		for _, n := range notes {
			seen[n.Fate]++
			if n.Fate != Assumed {
				noted[n.Key]++
			}
			if problem := s.check(t, n, result, err); problem != "" || noted[n.Key] > 1 {
				t.Fatalf("%v: %+v, one of %d notes of its key: %s\n%s", s, n, noted[n.Key], problem, result)
			}
		}
		lost := unaccounted("", s.Recipe, noted)
		if s.Recipe["dataset"] == "plain" && s.Recipe["dataset_dir"] == nil {
			lost = append(lost, unaccounted("dataset[plain]", s.Entry, noted)...)
		}
		if len(lost) > 0 || (err != nil) != slices.ContainsFunc(notes, func(n Note) bool { return n.Fate == Refused }) {
			t.Fatalf("%v: keys without a note: %v; error: %v", s, lost, err)
		}
	}
	for fate := Kept; fate <= Refused; fate++ {
		if seen[fate] < 20 {
			t.Errorf("only %d notes have fate %d", seen[fate], fate)
		}
	}
}

// check returns what is untrue in a note.
func (s sample) check(t *testing.T, n Note, result string, err error) string {
	switch {
	case n.Fate != Kept && n.Why == "":
		return "it has no reason"
	case n.Fate == Refused && (result != "" || !strings.Contains(fmt.Sprint(err), n.Key)):
		return "there is a result, or the error does not name the key"
	case err != nil:
	case (n.Fate == Kept || n.Fate == Assumed) && !has(parse(t, result), n.Here):
		return "the result lacks it"
	case n.Fate == Harmless:
		without := s.clone(t)
		without.set(n.Key, nil)
		if other, _, err := without.imported(t); other != result {
			return fmt.Sprintf("without it the result is (%v)\n%s", err, other)
		}
	}
	return ""
}

// An earlier row hides a later one with the same key.
func TestEveryKeyOfTheTableIsReached(t *testing.T) {
	for i, r := range table {
		for _, key := range strings.Fields(r.keys) {
			if _, err := path.Match(key, ""); err != nil {
				t.Errorf("%s: %v", key, err)
			}
			if slices.ContainsFunc(table[:i], func(earlier row) bool { return earlier.has(r.of, key) }) {
				t.Errorf("%s is in an earlier row", key)
			}
		}
	}
}

func FuzzRecipe(f *testing.F) {
	for _, seed := range []string{
		ax, lf, "{base_model: b, adapter: lora, lora_target_linear: true, datasets: [{path: ., data_files: [a], type: {format: " +
			"'{input}'}}]}",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if result, _, err := Recipe("r.yaml", text, inMemory{}); (err == nil) == (len(result) == 0) {
			t.Errorf("result %q with error %v", result, err)
		}
	})
}
