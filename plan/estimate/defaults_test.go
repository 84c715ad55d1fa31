package estimate

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dustin/go-humanize"

	"carillon/backend"
	"carillon/cluster/api"
	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/model/steptime"
	"carillon/plan"
	"carillon/run"
)

var update = flag.Bool("update", false, "write the computed tables of the docs")

const (
	defaultJobsPage = "../../docs/start/gpu.md"
	largeJobsPage   = "../../docs/guides/large-job.md"
	largeModelsPage = "../../docs/cluster/large-models.md"
)

// workload is a model's config.json with a dataset. The lengths of the texts are log-normal, and each byte is a token.
type workload struct {
	name, config string
	record       string // a format with a text and a class
	records      int
	median       float64

	// text, if it is set, returns the lengths of a record's shared prompt and of its own text instead.
	text func(uniform float64) (shared, own int)
}

const (
	chatRecord  = `{"prompt": "Write %[2]d.", "completion": %[1]q}`
	turnRecord  = `{"prompt": %q, "completion": %q}`
	classRecord = `{"text": %q, "label": "class %d"}`
)

var (
	bertBase = workload{name: "BERT-base", record: classRecord, records: 20_000, median: 30,
		config: `{"model_type": "bert", "vocab_size": 30522, "hidden_size": 768, "intermediate_size": 3072, "num_hidden_layers": 12,
		"num_attention_heads": 12, "max_position_embeddings": 512, "type_vocab_size": 2}`}
	qwen05B = workload{name: "0.5B", record: chatRecord, records: 5000, median: 160,
		config: `{"model_type": "qwen2", "vocab_size": 151936, "hidden_size": 896, "intermediate_size": 4864, "num_hidden_layers": 24,
		"num_attention_heads": 14, "num_key_value_heads": 2, "max_position_embeddings": 32768, "tie_word_embeddings": true,
		"torch_dtype": "bfloat16"}`}
	llama8B = workload{name: "8B", record: chatRecord, records: 5000, median: 160,
		config: `{"model_type": "llama", "vocab_size": 128256, "hidden_size": 4096, "intermediate_size": 14336, "num_hidden_layers": 32,
		"num_attention_heads": 32, "num_key_value_heads": 8, "max_position_embeddings": 8192, "tie_word_embeddings": false,
		"torch_dtype": "bfloat16"}`}
	llama70B = workload{name: "70B", record: chatRecord, records: 5000, median: 160,
		config: `{"model_type": "llama", "vocab_size": 128256, "hidden_size": 8192, "intermediate_size": 28672, "num_hidden_layers": 80,
		"num_attention_heads": 64, "num_key_value_heads": 8, "max_position_embeddings": 8192, "tie_word_embeddings": false,
		"torch_dtype": "bfloat16"}`}

	llamaLong = workload{name: "chats of 500 to 8,000 tokens", config: llama8B.config, record: turnRecord, records: 4500,
		text: func(u float64) (int, int) { return 0, int(500 * math.Pow(16, u)) }}
	llamaShared = workload{name: "300 tokens after a shared 1,500", config: llama8B.config, record: turnRecord, records: 4500,
		text: func(u float64) (int, int) { return 1500, 150 + int(300*u) }}
)

// filling returns the workload with texts that all have the given number of tokens.
func (w workload) filling(tokens int) workload {
	w.record = turnRecord
	w.records = 1000
	w.text = func(float64) (int, int) { return 0, tokens - 2 }
	return w
}

func (w workload) plan(t *testing.T, set ...string) *plan.Plan {
	random := rand.New(rand.NewPCG(1, 2))

	var records []byte
	letters := func(n int) []byte {
		text := make([]byte, n)
		for k := range text {
			text[k] = "abcdefgh "[random.IntN(9)]
		}
		return text
	}

	for i := range w.records {
		if w.text == nil {
			records = fmt.Appendf(records, w.record+"\n", letters(int(w.median*math.Exp(0.6*random.NormFloat64()))), i%2)
			continue
		}

		// Half of a record's own tokens have a loss.
		shared, own := w.text(random.Float64())
		records = fmt.Appendf(records, w.record+"\n", strings.Repeat("s", shared)+string(letters(own/2)), letters(own/2))
	}

	dir := t.TempDir()
	data := filepath.Join(dir, "data.jsonl")
	err := errors.Join(tokenizertest.Write(dir, "", 257, "</s>"),
		os.WriteFile(data, records, 0o644),
		os.WriteFile(filepath.Join(dir, "config.json"), []byte(w.config), 0o644))
	if err != nil {
		t.Fatal(err)
	}

	r, err := recipe.New(dir, job.Dataset{Path: data}).With(set...)
	if err != nil {
		t.Fatal(err)
	}
	p, err := plan.MakePreview(t.Context(), run.Env{}, r)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func machinesOf(t *testing.T, count int, devices string, cores int) (m steptime.Machines) {
	m = steptime.Machines{Count: count, Cores: cores, Link: 10e9}

	var err error
	if m.Devices, m.Device, err = steptime.ParseDevices(devices); err != nil {
		t.Fatal(err)
	}
	return m
}

const defaultJobsHead = `| Model | Method | GPUs | Settings | Host memory | GPU memory | Copied per step | Step | Busy | Tokens/s |
|---|---|---|---|---|---|---|---|---|---|
`

// A change of a default, or of the estimate, shows here what it does to the jobs that users run.
func TestTheTableOfDefaultJobs(t *testing.T) {
	if !*update {
		testtool.Long(t)
	}

	machines := []steptime.Machines{
		machinesOf(t, 1, "T4", 4), machinesOf(t, 1, "RTX4090", 8), machinesOf(t, 1, "8xA100-80GB", 96), machinesOf(t, 4, "L4", 4),
	}

	table := defaultJobsHead
	for _, w := range []workload{bertBase, qwen05B, llama8B} {
		for _, method := range []string{"lora", "full"} {
			p := w.plan(t, "method="+method)
			for _, m := range machines {
				table += fmt.Sprintf("| %s | %s | %s |\n", w.name, method, strings.Join(cellsOf(t, p, m), " | "))
			}
		}
	}

	checkTable(t, defaultJobsPage, defaultJobsHead, table)
}

const longChatsHead = `| Data | Method | GPUs | Settings | Host memory | GPU memory | Copied per step | Step | Busy | Tokens/s |
|---|---|---|---|---|---|---|---|---|---|
`

func TestTheTableOfLongChats(t *testing.T) {
	if !*update {
		testtool.Long(t)
	}

	one := machinesOf(t, 1, "H100", 12)
	eight := machinesOf(t, 1, "8xH100", 96)

	table := longChatsHead
	for _, j := range []struct {
		workload
		method, set string
		machines    []steptime.Machines
	}{
		{llamaLong, "lora", "sequence_len=8192", []steptime.Machines{one, eight}},
		{llamaLong, "full", "sequence_len=8192", []steptime.Machines{eight}},
		{llamaShared, "lora", "batch_size=32", []steptime.Machines{one}},
	} {
		p := j.plan(t, "method="+j.method, j.set)
		for _, m := range j.machines {
			table += fmt.Sprintf("| %s | %s | %s |\n", j.name, j.method, strings.Join(cellsOf(t, p, m), " | "))
		}
	}

	checkTable(t, defaultJobsPage, longChatsHead, table)
}

const largeJobsHead = `| Job | Machines | Host memory | GPU memory | Sent per step | Step | Busy | Checkpoint | Time to save |
|---|---|---|---|---|---|---|---|---|
`

func TestTheTableOfLargeJobs(t *testing.T) {
	if !*update {
		testtool.Long(t)
	}

	jobs := []struct {
		workload
		method   string
		rows     int
		machines steptime.Machines
	}{
		{llama8B, "lora", 32, machinesOf(t, 4, "L40S", 8)},
		{llama70B, "lora", 64, machinesOf(t, 2, "8xH100", 96)},
		{llama8B, "full", 32, machinesOf(t, 1, "8xH100", 96)},
		{llama8B, "full", 128, machinesOf(t, 2, "8xH100", 96)},
	}

	table := largeJobsHead
	for _, j := range jobs {
		j.machines.Link = 25e9
		p := j.filling(2048).plan(t, "method="+j.method, fmt.Sprint("batch_size=", j.rows))
		e := estimate(t, p, j.machines)

		cells := []string{
			fmt.Sprintf("%s, %s, batch %d", j.name, j.method, j.rows),
			fmt.Sprintf("%d with %d %s", j.machines.Count, j.machines.Devices, j.machines.Device.Name),
			humanize.Bytes(uint64(max(e.Memory.Node.Host(), e.Memory.Lost.Host()))),
			humanize.Bytes(uint64(max(e.Memory.Node.Device(), e.Memory.Lost.Device()))),
			humanize.Bytes(uint64(e.Traffic.Bytes)),
			seconds(e.Step.Seconds()),
			fmt.Sprintf("%.0f %%", 100*e.Step.Busy),
			humanize.Bytes(uint64(e.Save.Bytes)),
			fmt.Sprintf("%.0f s", math.Ceil(e.Save.Notice)),
		}
		table += "| " + strings.Join(cells, " | ") + " |\n"
	}

	checkTable(t, largeJobsPage, largeJobsHead, table)
}

const linksHead = `| GPUs | Tokens in a step | One machine | Four, at 10 Gbit/s | at 25 Gbit/s | at 100 Gbit/s |
|---|---|---|---|---|---|
`

func TestTheTableOfLinks(t *testing.T) {
	if !*update {
		testtool.Long(t)
	}

	const length = 2048
	clusters := []steptime.Machines{{Count: 1}, {Count: 4, Link: 10e9}, {Count: 4, Link: 25e9}, {Count: 4, Link: 100e9}}
	table := linksHead

	for _, rows := range []int{32, 128, 512} {
		p := llama8B.filling(length).plan(t, "method=full", fmt.Sprint("batch_size=", rows))

		for _, gpu := range []string{"A100-80GB", "H100"} {
			table += fmt.Sprintf("| %s | %s |", gpu, humanize.Comma(int64(rows*length)))

			for _, cluster := range clusters {
				m := machinesOf(t, cluster.Count, "8x"+gpu, 96)
				m.Link = cmp.Or(cluster.Link, m.Link)
				table += fmt.Sprintf(" %.0f |", float64(rows*length)/estimate(t, p, m).Step.Seconds()/1000)
			}
			table += "\n"
		}
	}

	checkTable(t, largeModelsPage, linksHead, table)
}

// checkTable compares the table of a page that begins with head, or with -update rewrites it.
func checkTable(t *testing.T, path, head, table string) {
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	shown := regexp.MustCompile(regexp.QuoteMeta(head) + `(\|.*\n)*`).FindString(string(page))
	switch {
	case shown == "":
		t.Errorf("%s has no table that begins with\n%s", path, head)
	case *update:
		if err := os.WriteFile(path, []byte(strings.Replace(string(page), shown, table, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
	case shown != table:
		t.Errorf("the table has changed; if you mean that, run go test ./plan/estimate -run TheTableOf -update\n%s", table)
	}
}

func cellsOf(t *testing.T, p *plan.Plan, m steptime.Machines) []string {
	j, err := newSetup(p, m)
	if err != nil {
		t.Fatal(err)
	}

	s := j.memoryPlan
	settings := fmt.Sprintf("%d x %d, rate %g, %g epochs, %v", s.Lanes, s.MicroBatchSize, s.LearningRate, s.NumEpochs, s.DeviceSettings())

	step := j.step()
	node := j.memoryIn(step).Node
	cells := []string{
		fmt.Sprintf("%d %s", m.Count*m.Devices, m.Device.Name),
		settings,
		humanize.Bytes(uint64(node.Host())),
		humanize.Bytes(uint64(node.Device())),
	}
	if s.CheckMachine(0) != nil {
		return append(cells, "does not fit", "", "", "")
	}

	return append(cells,
		humanize.Bytes(uint64(step.Copied)),
		seconds(step.Seconds()),
		fmt.Sprintf("%.0f %%", 100*step.Busy),
		humanize.Comma(int64(j.tokens()/step.Seconds())))
}

// With XLA's compiler for an L4 and the real offloading code, this job copies 0.76 GB in a step, and 5.8 GB for each of its
// eight lanes without gradient checkpointing.
func TestLongRowsGetGradientCheckpointing(t *testing.T) {
	testtool.Long(t)
	m := machinesOf(t, 1, "RTX4090", 8)

	byDefault := estimate(t, llama8B.filling(2048).plan(t, "batch_size=8"), m)
	without := estimate(t, llama8B.filling(2048).plan(t, "batch_size=8", "gradient_checkpointing=false"), m)
	checkNear(t, "bytes copied", byDefault.Step.Copied, 0.76e9, 0.02)
	checkNear(t, "bytes copied without gradient checkpointing", without.Step.Copied, 8*5.8e9, 0.2)

	checkWarns(t, without.Warnings, fmt.Sprintf("with gradient_checkpointing: true it fits, and a step would take an estimated %.0f %%",
		100*byDefault.Step.Seconds()/without.Step.Seconds()))
}

func TestAClusterWarnsOfItsSmallGPUs(t *testing.T) {
	testtool.Long(t)
	t4 := api.Machine{Kind: "cuda Tesla T4", Accelerators: api.Accelerators{Count: 1, Memory: 14e9, NominalMemory: 16e9, HostCores: 4}}
	lost := api.Machine{Kind: "cuda NVIDIA H100", State: api.StateLost, Accelerators: api.Accelerators{Count: 8}}

	warnings := ClusterWarnings(llama8B.plan(t), []api.Machine{lost, {Kind: "cpu amd64"}, t4, t4})
	checkWarns(t, warnings, "on 2 machines with 1 x cuda Tesla T4")
	checkWarns(t, warnings, "with load_in_4bit: true it offloads less, and a step would take")
}

func TestALargeFullJobFitsEightH100s(t *testing.T) {
	testtool.Long(t)
	large := llama8B
	large.records = 100_000

	j, err := newSetup(large.plan(t, "method=full"), machinesOf(t, 1, "8xH100", 128))
	if err != nil {
		t.Fatal(err)
	}
	if p := j.memoryPlan.Predict(); p.Offloaded() > 0 || p.Node.Host() > 160e9+backend.PinnedMemory(8) {
		t.Errorf("the job offloads %d bytes, and needs %d on the host", p.Offloaded(), p.Node.Host())
	}
}

func TestIdleDevicesAreBlamedOnOffloadOptimizer(t *testing.T) {
	testtool.Long(t)

	e := estimate(t, llama8B.plan(t, "method=full", "offload_optimizer=true"), machinesOf(t, 1, "8xH100", 128))
	checkWarns(t, e.Warnings, "remove offload_optimizer, after which a step would take")
}

func checkWarns(t *testing.T, warnings []string, want string) {
	t.Helper()
	if !strings.Contains(strings.Join(warnings, "\n"), want) {
		t.Errorf("the warnings are %q, want %q", warnings, want)
	}
}

func TestTheGPUsOfAMachineShareTheState(t *testing.T) {
	testtool.Long(t)
	p := llama8B.plan(t, "method=full")
	e := estimate(t, p, machinesOf(t, 1, "8xA100-80GB", 96))
	t.Logf("%v", e)

	parameters := float64(p.Base.TrainableSize)
	throughHost := e.Step.Copied / parameters
	betweenGPUs := e.Step.PeerBytes / parameters / 7
	if !e.Step.Placement.OnDevices || throughHost > 0.15 || betweenGPUs > 4.1 {
		t.Errorf("%+v: %.3f bytes a parameter pass the host, and %.2f go to each further GPU", e.Step.Placement, throughHost, betweenGPUs)
	}

	for _, gpu := range []backend.Choice{
		{Kind: backend.CUDA, Device: "NVIDIA B200", Capability: 10.0, NominalMemory: 180e9},
		{Kind: backend.CUDA, Device: "NVIDIA H800", Capability: 9.0, NominalMemory: 80e9},
	} {
		m := steptime.Machines{Count: 1, Devices: 8, Cores: 96, Device: steptime.AssumedDevice(gpu)}
		if placement := estimate(t, p, m).Step.Placement; !placement.OnDevices {
			t.Errorf("on eight of %s: %+v", gpu.Device, placement)
		}
	}

	if small := estimate(t, p, machinesOf(t, 1, "4xL4", 48)).Step.Placement; small.OnDevices || !strings.Contains(small.Why, "would need") {
		t.Errorf("on four L4s: %+v", small)
	}
}

func TestTheGPUsOfAMachineShareTheFrozenWeights(t *testing.T) {
	testtool.Long(t)
	p := llama70B.filling(2048).plan(t, "batch_size=32")

	e := estimate(t, p, machinesOf(t, 1, "8xH100", 96))
	t.Logf("%v", e)
	if e.Step.Spread.Owned == 0 || e.Step.Offloaded > 0 {
		t.Errorf("%+v, and %.0f bytes are offloaded", e.Step.Spread, e.Step.Offloaded)
	}

	if step := estimate(t, p, machinesOf(t, 1, "8xH100-PCIe", 96)).Step; step.Spread.Owned > 0 {
		t.Errorf("without NVLink: %+v", step.Spread)
	}
}

func TestAnAdapterAccumulatesItsGradients(t *testing.T) {
	testtool.Long(t)
	lanes := []string{"batch_size=128", "lanes=128", "sequence_len=4096"}

	e := estimate(t, llama8B.filling(4096).plan(t, append(lanes, "lora.r=32")...), machinesOf(t, 1, "H100", 16))
	if bytes := e.Memory.Node.Device(); bytes > 70e9 || e.Step.Offloaded > 0 {
		t.Errorf("8B needs %d bytes on the GPU, and offloads %.0f", bytes, e.Step.Offloaded)
	}

	p := llama70B.filling(2048).plan(t, lanes...)
	two := estimate(t, p, machinesOf(t, 2, "8xH100", 96))
	one := estimate(t, p, machinesOf(t, 1, "8xH100", 96))
	if bytes, ratio := two.Memory.Lost.Host(), one.Step.Seconds()/two.Step.Seconds(); bytes > 200e9 || ratio > 2.2 {
		t.Errorf("70B needs %d bytes on the remaining host, and %.1f times as long", bytes, ratio)
	}
	if text := strings.Join(two.Warnings, "\n"); strings.Contains(text, "fails") {
		t.Errorf("the warnings are\n%s", text)
	}
}

func TestAMillionTokensOfFullFineTuningFitOneMachine(t *testing.T) {
	testtool.Long(t)
	p := llama8B.filling(2048).plan(t, "method=full", "batch_size=512", "lanes=128")

	if bytes := estimate(t, p, machinesOf(t, 1, "8xH100", 96)).Memory.Node.Host(); bytes > 170e9 {
		t.Errorf("the host needs %d bytes", bytes)
	}
}

func TestAJobThatFitsOnlyWithAllMachinesGetsAWarning(t *testing.T) {
	testtool.Long(t)
	m := machinesOf(t, 2, "8xH100", 96)

	p := llama8B.filling(2048).plan(t, "method=full", "batch_size=768")
	e := estimate(t, p, m)
	checkWarns(t, e.Warnings, "if 1 node fails, the job no longer fits into the devices")
	if table := e.Memory.Table(); !strings.Contains(table, "activations of 12 x 8192 tokens") {
		t.Errorf("each GPU has 12 lanes of four texts, and the table is\n%s", table)
	}

	m.Memory = e.Memory.Node.Host() + 1e9
	if _, err := Of(p, m); err == nil || !strings.HasPrefix(err.Error(), "if 1 node fails, the job needs") {
		t.Errorf("with the memory for a job without failures: %v", err)
	}
}
