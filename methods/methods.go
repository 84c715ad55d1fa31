// Package methods holds the fine-tuning methods, one file each: which parameters a method
// trains, its formula, and how it changes a model through the hooks of package nn.
//
// A method is a plain, stateless struct that is made from its Settings and works with any model. To add a method,
// write a file here that calls register, and add a row to job.Methods.
//
// New refuses invalid settings, with an error that names the recipe key and the expected value. Whether a
// method fits a model is checked when the model's graph has been built (nn.Checker).
package methods

import (
	"fmt"
	"maps"
	"slices"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/nn"
)

// Settings configure a method.
type Settings struct {
	job.Tuning
	Task         tasks.Task
	Labels       []string // the names of the classes, with which a prompt can be initialized
	LearningRate float64  // the job's peak rate; only training needs it

	// RefuseUnmatched makes it an error if a pattern, an exclusion or a layer number matches no module. Set it for
	// settings from a recipe. Leave it off for a saved adapter, because PEFT saves such entries without complaint.
	RefuseUnmatched bool
}

// constructors has the constructor of each method. Each method's file adds its own.
var constructors = map[string]func(Settings) (nn.Method, error){}

// register adds a method's constructor. Call it from an init function.
func register(name string, construct func(Settings) (nn.Method, error)) {
	constructors[name] = construct
}

// New returns the method that the settings name.
func New(settings Settings) (nn.Method, error) {
	construct, ok := constructors[settings.Method]
	if !ok {
		return nil, fmt.Errorf("method %q is unknown; expected one of %q", settings.Method, slices.Sorted(maps.Keys(constructors)))
	}
	if err := recipe.CheckMethod(settings.Tuning); err != nil {
		return nil, err
	}
	return construct(settings)
}
