package model

import (
	"cmp"
	"fmt"

	"carillon/families"
	"carillon/job"
	"carillon/nn"
)

// outline returns the outline of the model with a method in it, for a task.
func (m *Model) outline(method nn.Method, t task) (outline, error) {
	if err := checkVirtualTokens(method, m.arch.Describe()); err != nil {
		return outline{}, err
	}
	o, err := outlineOf(m.compute, m.arch, method, t)
	if err != nil {
		return o, err
	}
	if err := checkMethod(method, o.decls, o.params.Modules()); err != nil {
		return o, err
	}
	if err := m.checkTrainable(o.decls); err != nil {
		return o, err
	}
	return o, cmp.Or(m.checkHead(t, o.decls), m.checkDevice(t, o))
}

// checkVirtualTokens rejects a prefix or a prompt that the model has no place for.
func checkVirtualTokens(method nn.Method, traits nn.Traits) error {
	var name, obstacle string
	switch method.(type) {
	case nn.KeysValues:
		name = "prefix"
		obstacle = traits.NoPrefix
	case nn.VirtualTokens:
		name = "prompt"
		obstacle = traits.NoPrompt
	}
	if obstacle != "" {
		return fmt.Errorf("%s tuning does not work with this model: %s; use method lora", name, obstacle)
	}
	return nil
}

// checkClass rejects a job whose result no class of transformers could load.
func (m *Model) checkClass(settings Settings) error {
	if settings.TaskType == "" || settings.TaskType.Generates() || job.IsFitted(settings.Method, settings.TaskType) {
		return nil
	}
	if settings.Input.Embeddings > 0 { // The result has the class of a model without a head.
		return nil
	}
	if _, err := families.ByModelType[m.config.Type].ClassFor(settings.TaskType.HF().Class); err != nil {
		return fmt.Errorf("task_type %s: %w, so no other program could load the result; use another base model, or method feature",
			settings.TaskType, err)
	}
	return nil
}

// checkTrainable rejects a method that trains far more than the model has. An untrusted adapter
// could otherwise fill the memory with a rank that its tensors do not have.
func (m *Model) checkTrainable(decls []nn.Decl) error {
	total := 0.0
	for _, d := range decls {
		size := 1.0
		for _, n := range d.Shape {
			size *= float64(n)
		}
		if d.Key != "" {
			total += size
		}
	}
	if total > 4*float64(m.config.Parameters)+1<<24 {
		return fmt.Errorf(
			"the method would train %.0f parameters, but the model has only %d; reduce the rank or size in the method's settings",
			total, m.config.Parameters)
	}
	return nil
}

// checkHead rejects a language model without its head: a random one would generate noise.
// A classifier may have a new head.
func (m *Model) checkHead(t task, decls []nn.Decl) error {
	if t.outputs > 0 || m.options.ReinitWeights {
		return nil
	}
	for _, d := range decls {
		if !d.Added && !m.has(d.Name) {
			return fmt.Errorf("task_type %s needs the head of a language model; the base model's files lack %s", t.name, d.Name)
		}
	}
	return nil
}

// checkMethod returns an error if the method does not fit a model with these parameters,
// linear layers and embeddings.
func checkMethod(method nn.Method, decls []nn.Decl, modules []string) error {
	m, ok := method.(nn.Checker)
	if !ok {
		return nil
	}
	var own []string
	for _, d := range decls {
		if !d.Added {
			own = append(own, d.Name)
		}
	}
	return m.Check(modules, own)
}
