package run

import (
	"context"
	"strings"

	"carillon/backend"
	"carillon/internal/hub"
	"carillon/internal/subprocess"
	"carillon/model"
)

// Env is the environment that a program gives to Carillon. The zero value works, and prints nothing.
type Env struct {
	// Backend is the compute backend: cuda, tpu, cpu (XLA) or go. If it is empty, the best one that works is used.
	Backend string
	// Devices are the numbers of the GPUs or TPU chips to use. If it is nil, all that pass the device test are used.
	Devices []int `json:",omitempty"`
	// Offline uses only the models, datasets and XLA plugins that are on this machine.
	Offline bool
	// DeferWeights plans a job from the configuration, the tokenizer and the file headers of a base model on the Hugging Face Hub. Its
	// weights are downloaded only if this machine comes to run it, so a cluster can train a model that is too large for this machine.
	DeferWeights bool `json:",omitempty"`
	// NoDatasetCache keeps no copy of a large dataset's records and tokens for later commands.
	NoDatasetCache bool `json:",omitempty"`
	// AllowPrograms lets untrusted recipes run external programs as graders, which score a model's answers. A recipe is
	// untrusted if it comes from a run's directory or from a request to the server. The user's own recipe may always
	// run them.
	AllowPrograms bool `json:",omitempty"`
	// OnEvent receives the events, and may be nil. Several goroutines may call it at once.
	OnEvent func(Event) `json:"-"`
}

// Emit passes an event to OnEvent.
func (e Env) Emit(event Event) {
	if e.OnEvent != nil {
		e.OnEvent(event)
	}
}

// Note emits a Note.
func (e Env) Note(text string) { e.Emit(Note{Text: text}) }

// Detail emits a Note whose text appears only in logs and verbose output. Normal output shows summary instead, or
// nothing if summary is empty.
func (e Env) Detail(text, summary string) {
	e.Emit(Note{Text: text, IsDetail: true, Summary: summary})
}

// Progress emits a Progress.
func (e Env) Progress(what string, done, total int) {
	e.Emit(Progress{What: what, Done: done, Total: total})
}

// Write implements io.Writer. It emits each call's text as one Note.
func (e Env) Write(line []byte) (int, error) {
	e.Note(strings.TrimSuffix(string(line), "\n"))
	return len(line), nil
}

// Hub returns a client for the Hugging Face Hub, with the same settings as Python's libraries. The client refuses
// to download an unsupported model.
func (e Env) Hub() hub.Client {
	client := hub.New(e)
	client.Offline = client.Offline || e.Offline
	client.CheckConfig = model.CheckConfig
	return client
}

// Locate replaces each model name by the directory of the model's files, which it downloads if necessary. Empty
// names and directories are left unchanged.
func (e Env) Locate(ctx context.Context, names ...*string) (err error) {
	for _, name := range names {
		if *name == "" {
			continue
		}
		if *name, err = e.Hub().Locate(ctx, *name); err != nil {
			return err
		}
	}
	return nil
}

// TrainingOptions returns the options for a backend that trains. They forbid an automatic fallback, such as from XLA to
// pure Go, which would change the bits of the job's result.
func (e Env) TrainingOptions(threads int) backend.Options {
	o := e.BackendOptions(threads)
	o.RequireXLA = true
	return o
}

// BackendOptions returns the options for a backend with the given number of threads; 0 is the default.
func (e Env) BackendOptions(threads int) backend.Options {
	o := backend.Options{Name: e.Backend, Threads: threads, Devices: e.Devices, Offline: e.Offline, Progress: e}

	// The backend tests GPUs and TPUs by running `carillon probe` as a child process. If this program cannot start a
	// copy of itself, Prober stays empty. The backend then skips those devices, and reports why.
	if self, err := subprocess.Self(); err == nil {
		o.Prober = []string{self, "probe"}
	}
	return o
}

// CachesDatasets reports whether a large dataset may be kept in the user's cache.
func (e Env) CachesDatasets() bool { return !e.NoDatasetCache }
