package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gomlx/compute"

	"carillon/families"
	"carillon/internal/safetensors"
	"carillon/job/tasks"
	"carillon/nn"
)

// fileParams lists the parameters that the files of a base model must or may hold. The files may contain the
// heads of other tasks. For example, bert-base has a masked language model head, and a classifier's pooler.
type fileParams struct {
	required []nn.Decl // parameters of the model and its own task's head
	optional []nn.Decl // parameters of the family's other heads
}

// fileParamsOf returns the parameters that files of an architecture may hold.
func fileParamsOf(be compute.Backend, arch families.Architecture) (p fileParams, err error) {
	// The config.json of an embedding model may still name the masked language model that it was tuned from, although
	// its files no longer contain that head.
	own := ownTask(arch)
	mayLackHead := own.name == tasks.MaskedLM || arch.Describe().Bare || arch.Describe().OtherHead != ""
	if p.required, err = declaredParams(be, arch, own, mayLackHead); err != nil {
		return p, err
	}

	language := task{name: languageTask(arch)}.forArchitecture(arch)
	if p.optional, err = declaredParams(be, arch, language, false); err != nil {
		return p, err
	}

	if _, ok := arch.(families.Classifier); ok {
		two, err := declaredParams(be, arch, classifierTask(2, arch), false)
		if err != nil {
			return p, err
		}
		three, err := declaredParams(be, arch, classifierTask(3, arch), false)
		if err != nil {
			return p, err
		}

		// Accept the parts of a classification head that do not depend on the number of classes, such as the pooler.
		// They are the parameters that have the same shape for two classes and for three.
		for _, d := range two {
			if contains(three, d) {
				p.optional = append(p.optional, d)
			}
		}
	}

	p.optional = slices.DeleteFunc(p.optional, func(d nn.Decl) bool { return contains(p.required, d) })
	return p, nil
}

// declaredParams returns the parameters that an architecture declares for a task. headless leaves out the head.
func declaredParams(be compute.Backend, arch families.Architecture, t task, headless bool) ([]nn.Decl, error) {
	o, err := outlineOfGraph(be, noMethod{}, t, func(params nn.Params, in inputs) {
		if headless {
			t.hidden(arch, params, in)
		} else {
			t.loss(arch, params, in)
		}
	})
	return o.decls, err
}

// classifierTask returns the task of a classifier with n classes.
func classifierTask(n int, arch families.Architecture) task {
	return task{name: tasks.SeqCls, outputs: n}.forArchitecture(arch)
}

// contains reports whether decls has a parameter with d's name and shape.
func contains(decls []nn.Decl, d nn.Decl) bool {
	return slices.ContainsFunc(decls, func(e nn.Decl) bool { return e.Name == d.Name && slices.Equal(e.Shape, d.Shape) })
}

// tensorMatch assigns the tensors of a base model's files to parameters.
type tensorMatch struct {
	traits     nn.Traits
	params     map[string]nn.Decl // parameter name -> declaration
	tensors    map[string]string  // parameter name -> name of its tensor in the files
	unused     map[string]string  // tensor name -> why no parameter needs it
	copies     map[string]string  // tensor name -> the tied parameter that it repeats
	mismatches []string           // a message for each mismatch
}

// match assigns tensors to parameters. Its error names every unmatched tensor and parameter.
func (p fileParams) match(arch families.Architecture, tensors []safetensors.Info) (*tensorMatch, error) {
	m := &tensorMatch{
		traits:  arch.Describe(),
		params:  map[string]nn.Decl{},
		tensors: map[string]string{},
		unused:  map[string]string{},
		copies:  map[string]string{},
	}
	for _, d := range slices.Concat(p.optional, p.required) {
		m.params[d.Name] = d
	}

	for _, t := range tensors {
		m.assign(t)
	}

	for _, d := range p.required {
		if m.tensors[d.Name] != "" {
			continue
		}
		if !m.useCopy(d, tensors) {
			m.refuse("tensor %s is missing", d.Name)
		}
	}

	if len(m.mismatches) > 0 {
		return nil, fmt.Errorf("its tensors do not fit config.json: %s", strings.Join(m.mismatches, "; "))
	}
	return m, nil
}

// assign finds the parameter of a tensor.
func (m *tensorMatch) assign(t safetensors.Info) {
	if reason := m.traits.UnusedReason(t.Name); reason != "" {
		m.unused[t.Name] = reason
		return
	}
	if original := m.traits.TiedTo(t.Name); original != "" {
		m.copies[t.Name] = original
		return
	}

	name := m.traits.ParamName(t.Name)
	d, ok := m.params[name]
	switch {
	case !ok:
		m.refuse("tensor %s is unknown", t.Name)
	case m.tensors[name] != "":
		m.refuse("tensors %s and %s are the same parameter", m.tensors[name], t.Name)
	default:
		m.tensors[name] = t.Name
		m.check(t, d)
	}
}

func (m *tensorMatch) check(t safetensors.Info, d nn.Decl) {
	if !slices.Equal(d.Shape, t.Shape) {
		m.refuse("tensor %s has shape %v, expected %v", t.Name, t.Shape, d.Shape)
	}
	if !t.DType.Float() {
		m.refuse("tensor %s is of type %s, expected F32, F16 or BF16", t.Name, t.DType)
	}
}

func (m *tensorMatch) refuse(format string, args ...any) {
	m.mismatches = append(m.mismatches, fmt.Sprintf(format, args...))
}

// useCopy fills in a missing parameter with a tensor that is tied to it, and reports whether it found one. This is
// needed because files may store tied tensors under just one of their names. It never uses the language model head.
func (m *tensorMatch) useCopy(d nn.Decl, tensors []safetensors.Info) bool {
	i := slices.IndexFunc(tensors, func(t safetensors.Info) bool {
		return m.traits.Copies[m.traits.ParamName(t.Name)] == d.Name
	})
	if i < 0 {
		return false
	}

	m.tensors[d.Name] = tensors[i].Name
	delete(m.copies, tensors[i].Name)
	m.check(tensors[i], d)
	return true
}
