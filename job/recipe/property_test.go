package recipe

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
)

// These tests take their keys from the table, so a new key is covered without a change here.

// setting is a key with a value in JSON, which is valid in a file, too.
type setting struct {
	key   *key
	value string
}

func (s setting) change() string {
	return s.key.name + "=" + Setting{Value: json.RawMessage(s.value)}.Text()
}

// sampleValues returns values for a key: usual ones, zero, the limits, and those that the defaults of some job have.
func sampleValues(k *key) (values []string) {
	switch k.name {
	case "datasets", "test_datasets":
		return []string{`[{"path":"other.csv","limit":50}]`}
	case "graders":
		return []string{`[{"type":"regex","pattern":"a+","weight":2}]`}
	case "chat_template_kwargs":
		return []string{`{"enable_thinking":false}`}
	case "prompts":
		return []string{`{"query":"query: "}`}
	case "length_buckets":
		return []string{`[16,64]`, `[512]`}
	case "learning_rate", "head_learning_rate":
		return []string{"0", "0.00005", "0.00075", "0.0005", "0.0001", "0.001", "0.01"}
	case "labels":
		return []string{`["rare","common"]`}
	case "report_to":
		return []string{`["mlflow"]`, `["mlflow","tensorboard"]`}
	case "init_sha256":
		return []string{`"` + adapterHash + `"`}
	}

	if k.choices != nil {
		for _, choice := range k.choices.supported {
			values = append(values, fmt.Sprintf("%q", choice))
		}
		return values
	}

	typ := k.typ()
	if typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}

	switch typ.Kind() {
	case reflect.Bool:
		return []string{"true", "false"}
	case reflect.Int, reflect.Uint64:
		return []string{"0", "1", "2", "8", "48", "512"}
	case reflect.Float64:
		return []string{"0", "0.1", "0.25", "1", "3"}
	case reflect.Map:
		if typ == reflect.TypeFor[map[string][]int]() {
			return []string{`{"1":[2]}`}
		}
		return []string{`{"1":2}`}
	case reflect.Slice:
		if typ.Elem().Kind() == reflect.String {
			return []string{`["a","b"]`}
		}
		return []string{"[1,2]"}
	}
	return []string{`"text"`}
}

func sampleSettings() (all []setting) {
	for _, k := range keysInFieldOrder {
		for _, value := range sampleValues(k) {
			all = append(all, setting{key: k, value: value})
		}
	}
	return all
}

// scenario is a small recipe with the facts that its data and its model would have.
type scenario struct {
	recipe Recipe
	facts  Facts
}

func (s scenario) String() string { return fmt.Sprint(s.facts.Data.Task, " ", s.recipe.Spec().Method) }

// scenarios returns a job for each task with LoRA, and for each method with two tasks.
func scenarios() (all []scenario) {
	for _, task := range tasks.All() {
		for _, method := range job.MethodNames() {
			if method != "lora" && task != tasks.SeqCls && task != tasks.CausalLM {
				continue
			}

			text := strings.Replace(small, "lora", method, 1)
			if task == tasks.GRPO {
				text += "graders: [{type: exact}]\n"
			}

			s := scenario{recipe: must(Parse("r.yaml", []byte(text))), facts: factsFor(task)}
			s.facts.Adapter.Tuning = new(s.recipe.Spec().Tuning)
			all = append(all, s)
		}
	}
	return all
}

func factsFor(task tasks.Task) Facts {
	f := facts(768, 240, []int{9, 12, 14, 20, 21, 40}, 60)
	f.Base.Context = 1024
	f.Split.Examples = 300
	f.Data.Task = task

	switch task {
	case tasks.SeqCls:
		f.Data.Labels = []string{"common", "rare"}
		f.Data.Classes = map[string]int{"common": 210, "rare": 30}
		f.Base.NewEncoderHead = true
		f.Tokens.RareClass = "rare"
	case tasks.Seq2SeqLM:
		f.Tokens.Target = 11
	}
	return f
}

// resolveWith resolves the scenario with some settings as changes. ok is false if they are refused.
func (s scenario) resolveWith(settings ...setting) (r Recipe, spec job.Spec, ok bool) {
	var changes []string
	for _, one := range settings {
		changes = append(changes, one.change())
	}

	r, err := s.recipe.With(changes...)
	if err != nil {
		return r, spec, false
	}

	spec, _, err = Resolve(r, s.facts)
	return r, spec, err == nil
}

// eachCombination calls test with single settings, and with random combinations of up to four. Each setting is tried with
// every task that accepts it if only some do, and otherwise in a sixth of the scenarios.
func eachCombination(t *testing.T, test func(t *testing.T, s scenario, settings []setting)) {
	all := sampleSettings()

	for i, s := range scenarios() {
		t.Run(s.String(), func(t *testing.T) {
			if i%4 != 0 {
				testtool.Long(t)
			}
			t.Parallel()

			method := s.recipe.Spec().Method

			var accepted []setting
			for j, one := range all {
				isRelevant := one.key.method == method || (one.key.tasks != nil && one.key.accepts(s.facts.Data.Task))
				if !isRelevant && (i+j)%6 != 0 {
					continue
				}

				if _, _, ok := s.resolveWith(one); ok {
					accepted = append(accepted, one)
					test(t, s, []setting{one})
				}
			}
			if len(accepted) < 20 {
				t.Fatalf("only %d settings are accepted", len(accepted))
			}

			random := rng.NewKey(uint64(i), rng.ForSweep)
			for n := range uint64(20) {
				var settings []setting
				for j := range 2 + n%3 {
					one := accepted[random.Uint32(4*n+j)%uint32(len(accepted))]
					if !slices.ContainsFunc(settings, func(other setting) bool { return other.key == one.key }) {
						settings = append(settings, one)
					}
				}
				test(t, s, settings)
			}
		})
	}
}

func describe(settings []setting) (text string) {
	for _, one := range settings {
		text += " " + one.change()
	}
	return text
}

func checkSurvives(t *testing.T, spec job.Spec, settings []setting) {
	t.Helper()

	for _, one := range settings {
		if got := string(job.Canonical(one.key.in(&spec).Interface())); got != one.value {
			t.Errorf("with%s, %s is %s", describe(settings), one.key.name, got)
		}
	}
}

func TestAWrittenValueSurvivesOrIsRefused(t *testing.T) {
	eachCombination(t, func(t *testing.T, s scenario, settings []setting) {
		r, spec, ok := s.resolveWith(settings...)
		if !ok {
			return
		}
		checkSurvives(t, spec, settings)

		// It also survives the defaults in a checkpoint.
		_, saved, _ := s.resolveWith()
		saved.Layout = saved.LanePlan()
		if resumed, _, err := Resolve(r, Facts{Saved: &saved}); err == nil {
			checkSurvives(t, resumed, settings)
		}
	})
}

// Changing one key keeps the values of the others, unless a note reports that they were replaced.
func TestALaterChangeKeepsOtherValues(t *testing.T) {
	later := []string{"method=lora", "method=full", "method=prefix", "task_type=seq_cls", "max_steps=9", "num_epochs=2", "warmup_steps=3"}

	s := scenario{recipe: must(Parse("r.yaml", []byte(small))), facts: factsFor(tasks.SeqCls)}
	for _, one := range sampleSettings() {
		r, _, _ := s.resolveWith(one)

		for _, change := range later {
			changed := with(t, r, change)
			spec, _, err := Resolve(changed, s.facts)
			if err != nil || strings.HasPrefix(change, one.key.name+"=") || !r.Has(one.key.name) {
				continue
			}

			isOff := slices.Contains([]string{"0", "false"}, one.value)
			if changed.Has(one.key.name) {
				checkSurvives(t, spec, []setting{one})
			} else if !isOff && !strings.Contains(fmt.Sprint(changed.Notes()), one.key.name) {
				t.Errorf("%s has removed %s, and says only %q", change, one.change(), changed.Notes())
			}
		}
	}
}

func TestTheOrderOfChangesDoesNotMatter(t *testing.T) {
	eachCombination(t, func(t *testing.T, s scenario, settings []setting) {
		if len(settings) == 1 {
			return
		}

		reversed := slices.Clone(settings)
		slices.Reverse(reversed)

		_, a, okA := s.resolveWith(settings...)
		_, b, okB := s.resolveWith(reversed...)
		if okA != okB || !reflect.DeepEqual(a, b) {
			t.Errorf("%s: accepted %t, and in reverse %t; %q", describe(settings), okA, okB, Differences(a, b))
		}
	})
}

// The server and the worker processes get a recipe as JSON.
func TestChangesAFileAndJSONGiveOneSpec(t *testing.T) {
	eachCombination(t, func(t *testing.T, s scenario, settings []setting) {
		r, want, ok := s.resolveWith(settings...)
		if !ok {
			return
		}

		var file strings.Builder
		for k, w := range r.values {
			fmt.Fprintf(&file, "%s: %s\n", k.name, job.Canonical(w.value))
		}

		for _, text := range []string{file.String(), jsonOf(t, r)} {
			parsed, err := Parse("r.yaml", []byte(text))
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			if got, _, err := Resolve(parsed, s.facts); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: %v, %q", text, err, Differences(got, want))
			}
		}
	})
}

func TestASavedRecipeResolvesToItself(t *testing.T) {
	eachCombination(t, func(t *testing.T, s scenario, settings []setting) {
		r, want, ok := s.resolveWith(settings...)
		if !ok {
			return
		}

		text := savedText(r, want)
		saved, err := Parse("r.yaml", text)
		if err != nil {
			t.Fatalf("%s: %v\n%s", describe(settings), err, text)
		}

		got, _, err := Resolve(saved, s.facts)
		if err != nil || string(got.Encode()) != string(want.Encode()) {
			t.Errorf("%s: %v, %q\n%s", describe(settings), err, Differences(got, want), text)
		}

		// Each of the two recipes resumes the job, without any other fact.
		for _, recipe := range []Recipe{r, saved} {
			resumed, _, err := Resolve(recipe, Facts{Saved: new(must(DecodeSpec(want.Encode())))})
			if err != nil || string(resumed.Encode()) != string(want.Encode()) {
				t.Errorf("%s, resumed: %v, %q", describe(settings), err, Differences(resumed, want))
			}
		}
	})
}

// A key changes the identity if and only if its row says so.
func TestTheIdentityFollowsTheRows(t *testing.T) {
	eachCombination(t, func(t *testing.T, s scenario, settings []setting) {
		_, before, okBefore := s.resolveWith()
		_, after, okAfter := s.resolveWith(settings...)

		k := settings[0].key
		isPath := k.name == "base_model" || k.name == "init_from"
		if len(settings) > 1 || !okBefore || !okAfter || isPath || settings[0].value == `"bfd"` {
			return
		}

		old := k.in(&before)
		isChanged := !old.IsValid() || !reflect.DeepEqual(old.Interface(), k.in(&after).Interface())
		isOtherJob := Identity(before, [32]byte{}, [32]byte{}) != Identity(after, [32]byte{}, [32]byte{})
		if isChanged && isOtherJob == k.outsideIdentity {
			t.Errorf("%s: another job: %t; %q", describe(settings), isOtherJob, Differences(before, after))
		}
	})
}

// No default depends on whether another key is written, only on its value. So writing a default down changes nothing.
func TestWritingADefaultChangesNothing(t *testing.T) {
	for _, s := range scenarios() {
		want, settings, err := Resolve(s.recipe, s.facts)
		if err != nil {
			t.Fatalf("%v: %v", s, err)
		}

		for _, own := range settings {
			k := keysByName[own.Key]

			// These two take the place of a default: warmup_steps: 0 asks for no warmup, and class_weights for no balance.
			isAlternative := k.name == "warmup_steps" || k.name == "class_weights"
			if s.recipe.Has(k.name) || isAlternative || (k.optional && isZero(k.in(&want))) {
				continue
			}

			_, got, ok := s.resolveWith(setting{key: k, value: string(own.Value)})
			if diff := Differences(got, want); !ok || diff != nil {
				t.Errorf("%v with %s=%s: accepted %t, %q", s, k.name, own.Text(), ok, diff)
			}
		}
	}
}
