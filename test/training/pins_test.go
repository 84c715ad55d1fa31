package training

import (
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

var update = flag.Bool("update", false, "rewrite "+pinsFile+" with the hashes that the program computes now")

// pinsFile has a line for each of pinnedJobs. Its hashes hold on every x86-64 processor with AVX2 and FMA and, except for
// fitted classifiers, on arm64.
const pinsFile = "pins.tsv"

const llama = `{"model_type": "llama", "architectures": ["LlamaForCausalLM"], "vocab_size": 260, "hidden_size": 64, "intermediate_size": 64,
"num_hidden_layers": 1, "num_attention_heads": 2, "num_key_value_heads": 1, "max_position_embeddings": 64, "eos_token_id": 259}`

// largeVocabulary makes the loss of 512 tokens run in two chunks.
var largeVocabulary = strings.Replace(gpt2, `"vocab_size": 260`, `"vocab_size": 66000`, 1)

// longContext has room for rows that get blockwise or fused attention.
var longContext = strings.Replace(llama, `"max_position_embeddings": 64`, `"max_position_embeddings": 2048`, 1)

// longAnswers have 100 to 500 tokens.
var longAnswers = task{name: tasks.CausalLM, config: longContext, record: func(i int, text string) map[string]any {
	return map[string]any{"prompt": text, "completion": strings.Repeat(fmt.Sprint(" no ", i%3), 20+2*(i%40))}
}}

// promptedAnswers begin with the same 280 tokens.
var promptedAnswers = task{name: tasks.CausalLM, config: longContext, record: func(i int, text string) map[string]any {
	return map[string]any{"prompt": strings.Repeat("Answer. ", 35) + text, "completion": strings.Repeat(" no", 1+i%5)}
}}

// pinnedJob is a tiny job whose results must not change unnoticed.
type pinnedJob struct {
	name string
	task task
	set  string // changes to the task's recipe; $DATA is a file with 40 records, $MORE one with 10 others
}

var pinnedJobs = []pinnedJob{
	{"causal_lm lora", answers, "lora.lora_dropout=0.1"},
	{"causal_lm full", answers, "method=full"},
	{"causal_lm adapter", answers, "method=adapter"},
	{"causal_lm prompt", answers, "method=prompt"},
	{"causal_lm prefix", answers, "method=prefix"},
	{"causal_lm ia3", answers, "method=ia3"},
	{"causal_lm bitfit", answers, "method=bitfit"},
	{"causal_lm feature", answers, "method=feature"},
	{"causal_lm kl", answers, "kl_weight=1 kl_texts=2"},
	{"causal_lm packing", answers, "sample_packing=true sequence_len=48"},
	{"causal_lm long packing", longAnswers, forThreeNodes + " sample_packing=true sequence_len=1100"},
	{"causal_lm long lanes", answers.on(llama), "micro_batch_size=8"},
	{"causal_lm shared prompt", promptedAnswers, forThreeNodes + " micro_batch_size=3"},
	{"causal_lm noise", answers, "neftune_noise_alpha=5 token_dropout=0.2 train_on_inputs=true"},
	{"causal_lm 4 bits", answers.on(llama), "load_in_4bit=true"},
	{"causal_lm int16", answers.on(llama), forThreeNodes + " int16=true"},
	{"causal_lm chunked loss", answers.on(largeVocabulary), "sequence_len=64 micro_batch_size=8 max_steps=2"},
	{"causal_lm dataset weights", answers, `datasets=[{"path":"$DATA"},{"path":"$MORE","weight":0.3}]`},
	{"seq2seq_lm lora", targets, forThreeNodes + " micro_batch_size=3"},
	{"seq2seq_lm full", targets, "method=full"},
	{"seq2seq_lm prefix", targets, "method=prefix"},
	{"seq2seq_lm kl", targets, "kl_weight=1 kl_texts=2"},
	{"masked_lm lora", masked, ""},
	{"seq_cls lora", classes, ""},
	{"seq_cls truncated", classes, "sequence_len=6"},
	{"seq_cls full", classes.on(bert), "method=full"},
	{"seq_cls class weights", classes.on(bert), "method=adapter class_weights=[1,3]"},
	{"seq_cls sampling", classes, "method=ia3 balance=sampling"},
	{"seq_cls feature", classes, "method=feature"},
	{"seq_cls pooled pairs", classifiedPairs, forThreeNodes + " pooling=mean label_smoothing_factor=0.1"},
	{"regression lora", numbers, ""},
	{"regression feature", numbers, "method=feature"},
	{"multi_label lora", labelSets, ""},
	{"multi_label feature", labelSets, "method=feature"},
	{"token_cls lora", entities, ""},
	{"token_cls prompt", entities, "method=prompt sequence_len=6"},
	{"token_cls feature", entities, "method=feature"},
	{"embedding lora", triplets, forThreeNodes + " micro_batch_size=2 matryoshka_dims=[8] lora.lora_dropout=0.1"},
	{"embedding classes", sameClass, "method=full micro_batch_size=2"},
	{"similarity lora", scoredPairs, forThreeNodes},
	{"reranker softmax", candidates, forThreeNodes + " loss_type=softmax"},
	{"reranker pairs", labeledPairs, "method=full"},
	{"dpo", preferences, forThreeNodes + " rpo_alpha=0.5 micro_batch_size=2"},
	{"dpo epochs", preferences, forThreeNodes + " micro_batch_size=6"},
	{"dpo int16", preferences, forThreeNodes + " micro_batch_size=6 int16=true"},
	{"simpo", preferences.as(tasks.SimPO), "method=prompt"},
	{"orpo", preferences.as(tasks.ORPO), "method=full"},
	{"reward", preferences.as(tasks.Reward), ""},
	{"grpo", graded, forThreeNodes},
	{"gemma2", answers.on(tiny("gemma2", `"num_key_value_heads": 1, "head_dim": 8, "sliding_window": 4`)), forThreeNodes},
	{"gemma4", answers.on(tiny("gemma4_text", `"num_key_value_heads": 1, "global_head_dim": 8, "num_kv_shared_layers": 1,
		"layer_types": ["full_attention", "full_attention"], "hidden_size_per_layer_input": 4, "vocab_size_per_layer_input": 260`)),
		forThreeNodes + " method=full"},
	{"lfm2", answers.on(tiny("lfm2", `"layer_types": ["conv", "conv"]`)), forThreeNodes},
	{"qwen3_5", answers.on(tiny("qwen3_5_text", `"num_key_value_heads": 1, "head_dim": 8, "full_attention_interval": 2,
		"linear_num_key_heads": 1, "linear_num_value_heads": 2, "linear_key_head_dim": 8, "linear_value_head_dim": 8`)),
		forThreeNodes + " sample_packing=true sequence_len=32"},
	{"modernbert", classes.on(tiny("modernbert", `"local_attention": 4`)), forThreeNodes},
	{"mpnet", classes.on(tiny("mpnet", `"architectures": ["MPNetForMaskedLM"]`)), forThreeNodes + " method=full"},
	{"experts lora", answers.on(mixture), forThreeNodes + " " + onExperts},
	{"experts full", answers.on(mixture), forThreeNodes + " method=full"},
}

// forThreeNodes marks the jobs that TestPinnedAdaptersWithFaults_XLA trains, too.
const forThreeNodes = "lanes=3 max_steps=6"

// tiny returns the config.json of a model with two layers, and further keys.
func tiny(modelType, keys string) string {
	return fmt.Sprintf(`{"model_type": %q, "vocab_size": 260, "hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 2,
"num_attention_heads": 2, "max_position_embeddings": 64, "eos_token_id": 259, %s}`, modelType, keys)
}

// on returns the task with another base model.
func (k task) on(config string) task {
	k.config = config
	return k
}

func (j pinnedJob) plan(t *testing.T, e carillon.Env) *carillon.Plan {
	files := strings.NewReplacer("$DATA", j.task.file(t, 0, 40, ""), "$MORE", j.task.file(t, 500, 10, "more "))
	changes := strings.Fields(j.set)
	for i := range changes {
		changes[i] = files.Replace(changes[i])
	}
	return must(carillon.NewPlan(t.Context(), e, j.task.recipe(t, j.task.file(t, 100, 4, ""), changes...)))
}

// pin is the first 16 hex digits of a job's three hashes.
type pin struct{ identity, shard, adapter string }

func readPins() map[string]pin {
	pins := map[string]pin{}
	for line := range strings.Lines(string(must(os.ReadFile(pinsFile)))) {
		f := strings.Split(strings.TrimSpace(line), "\t")
		if !strings.HasPrefix(line, "#") {
			pins[f[3]] = pin{identity: f[0], shard: f[1], adapter: f[2]}
		}
	}
	return pins
}

func writePins(pins map[string]pin) {
	text := "# Update with: make pins UPDATE=1\n# identity\tshard\tadapter\tjob\n"
	for _, j := range pinnedJobs {
		p := pins[j.name]
		text += fmt.Sprintf("%s\t%s\t%s\t%s\n", p.identity, p.shard, p.adapter, j.name)
	}
	must(0, os.WriteFile(pinsFile, []byte(text), 0o644))
}

// Planning needs no XLA, so this half of the pins is checked by every go test.
func TestPinnedPlans(t *testing.T) {
	if *update {
		t.Skip("TestPinnedAdapters_XLA_EachCommit updates all hashes")
	}

	pins := readPins()
	if len(pins) != len(pinnedJobs) {
		t.Errorf("%s has %d jobs, want %d", pinsFile, len(pins), len(pinnedJobs))
	}

	for _, j := range pinnedJobs {
		t.Run(j.name, func(t *testing.T) {
			t.Parallel()
			p := j.plan(t, env)
			want := pins[j.name]
			shard := must(p.WriteShard(t.Context(), env, filepath.Join(t.TempDir(), "data.shard")))
			identity := fmt.Sprintf("%x", recipe.Identity(p.Spec, must(p.Base.Hash()), shard))

			got := pin{identity: identity[:16], shard: shard.String()[:16], adapter: want.adapter}
			if got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}

func pinnedEnv(t *testing.T) carillon.Env {
	testtool.Long(t)
	if be := backendtest.XLA(t); be.Kind() != backend.CPU {
		t.Skipf("the hashes are pinned for XLA on the CPU; the backend is %s", be.Why())
	}
	return carillon.Env{Backend: backend.CPU, Offline: true}
}

func TestPinnedAdapters_XLA_EachCommit(t *testing.T) {
	onCPU := pinnedEnv(t)

	var mu sync.Mutex
	pins := readPins()
	t.Cleanup(func() {
		if *update && !t.Failed() {
			writePins(pins)
		}
	})

	for _, j := range pinnedJobs {
		t.Run(j.name, func(t *testing.T) {
			t.Parallel()
			p := j.plan(t, onCPU)
			if p.Spec.IsFitted() && runtime.GOARCH != "amd64" {
				t.Skip("fitted classifiers are pinned for x86-64")
			}
			r := must(carillon.Train(testtool.Context(t), onCPU, p, carillon.TrainOptions{Answers: -1}))
			got := pin{identity: r.Identity[:16], shard: r.DataSHA256[:16], adapter: r.AdapterSHA256[:16]}

			mu.Lock()
			defer mu.Unlock()
			if *update {
				pins[j.name] = got
			}
			if got != pins[j.name] {
				t.Errorf("got %+v, want %+v; see \"Does your change keep the bits?\" in CONTRIBUTING.md", got, pins[j.name])
			}
		})
	}
}

// Two nodes, of which one is killed, give the hash of one node.
func TestPinnedMethodsWithFaults_XLA_EachCommit(t *testing.T) {
	onCPU := pinnedEnv(t)
	pins := readPins()

	for _, method := range job.Methods {
		t.Run(method.Name, func(t *testing.T) {
			t.Parallel()
			i := slices.IndexFunc(pinnedJobs, func(j pinnedJob) bool { return j.name == "causal_lm "+method.Name })
			if i < 0 {
				t.Fatal("the method has no pinned job for causal_lm")
			}

			j := pinnedJobs[i]
			j.set += " nodes=2"
			checkWithDrills(t, onCPU, j, "kill=n2@2", pins[j.name].adapter)
		})
	}
}

// Three nodes, of which one is killed, give the hash of one node.
func TestPinnedAdaptersWithFaults_XLA(t *testing.T) {
	onCPU := pinnedEnv(t)
	pins := readPins()
	for _, j := range pinnedJobs {
		if !strings.Contains(j.set, forThreeNodes) {
			continue
		}
		t.Run(j.name, func(t *testing.T) {
			t.Parallel()
			if j.task.name.HasGroups() {
				checkGroupsWithFaults(t, onCPU, j, pins[j.name].adapter)
				return
			}

			j.set += " nodes=3"
			checkWithDrills(t, onCPU, j, "kill=n2@3,join=n4@4", pins[j.name].adapter)
		})
	}
}

// checkWithDrills trains a job with faults, which must change its roster, but not its hash.
func checkWithDrills(t *testing.T, e carillon.Env, j pinnedJob, drills, want string) {
	runner := carillon.Local{Drills: must(job.ParseDrills(drills)), Coordinators: 1}
	r := must(carillon.Train(testtool.Context(t), e, j.plan(t, e), carillon.TrainOptions{Runner: runner, Answers: -1}))
	if got := r.AdapterSHA256[:16]; got != want || len(r.Rosters) < 2 {
		t.Errorf("hash %s after the rosters %q, want %s after at least two", got, r.Rosters, want)
	}
}

// checkGroupsWithFaults kills a node in each phase of a step, lets others join, and resumes a paused job on three nodes.
func checkGroupsWithFaults(t *testing.T, e carillon.Env, j pinnedJob, want string) {
	train := func(p *carillon.Plan, drills string, pause uint64) *carillon.Run {
		// Train fails if a drill does not fire.
		runner := carillon.Local{Drills: must(job.ParseDrills(drills)), Coordinators: 1}
		return must(carillon.Train(testtool.Context(t), e, p, carillon.TrainOptions{Runner: runner, Answers: -1, PauseAfter: pause}))
	}

	p := j.plan(t, e)
	train(p, "", 2)
	resumed := must(carillon.Resume(t.Context(), e, must(p.Recipe.With("nodes=3")), nil))
	if got := train(resumed, "", 0).AdapterSHA256[:16]; got != want {
		t.Errorf("resumed: hash %s, want %s", got, want)
	}

	drills := "kill=n2@2:forward,join=n4@3,kill=n3@5:backward"
	if p.Spec.TaskType.Groups().InBatch || j.name == "dpo epochs" {
		drills += ",kill=n1@6:gather"
	}
	j.set += " nodes=3"
	if got := train(j.plan(t, e), drills, 0).AdapterSHA256[:16]; got != want {
		t.Errorf("%s: hash %s, want %s", drills, got, want)
	}
}

// A node that joins later never holds the state of step 0, but must still use that state as DPO's reference.
func TestPinnedReferenceWithInitFrom_XLA(t *testing.T) {
	e := pinnedEnv(t)
	train := func(recipe carillon.Recipe, drills string, changes ...string) *carillon.Run {
		p := must(carillon.NewPlan(t.Context(), e, must(recipe.With(append(changes, "output_dir="+t.TempDir())...))))
		runner := carillon.Local{Drills: must(job.ParseDrills(drills)), Coordinators: 1}
		return must(carillon.Train(testtool.Context(t), e, p, carillon.TrainOptions{Runner: runner, Answers: -1}))
	}

	recipe := pinnedJob{task: preferences, set: forThreeNodes}.plan(t, e).Recipe
	from := "init_from=" + train(recipe, "").Path("adapter")
	alone := train(recipe, "", from)
	joined := train(recipe, "join=n2@2,kill=n1@5", from)

	if first := must(alone.Curve())[0].Loss; joined.AdapterSHA256 != alone.AdapterSHA256 || math.Abs(first-math.Ln2) > 1e-6 {
		t.Errorf("hashes %s and %s, first loss %v", alone.AdapterSHA256, joined.AdapterSHA256, first)
	}
}
