package model

import (
	"regexp"
	"slices"

	"carillon/methods"
	"carillon/nn"
)

// This file tells from a job's settings which rows of the token embeddings and of the language model's head it trains. A module is
// given by its path.

// ChangesModule reports whether the method is certain to change all rows of a module.
func (s Settings) ChangesModule(module string) bool {
	if lora, ok := s.lora(); ok {
		return lora.ChangesModule(module)
	}
	if s.Method != "full" {
		return s.Method == "feature" && module == Traits(s.BaseModel).LMHead
	}

	return len(s.UnfrozenParameters) == 0 || slices.ContainsFunc(s.UnfrozenParameters, func(pattern string) bool {
		matches, _ := regexp.MatchString(pattern, module+".weight") // An invalid pattern was rejected when the recipe was read.
		return matches
	})
}

// TrainsToken reports whether the method changes a token's row in a module.
func (s Settings) TrainsToken(module string, token int32) bool {
	lora, ok := s.lora()
	return s.ChangesModule(module) || (ok && lora.HasTrainableToken(module, token))
}

// trainsLogit reports whether the method changes the row from which the head computes a token's logit.
func (s Settings) trainsLogit(traits nn.Traits, token int32) bool {
	if s.TrainsToken(traits.LMHead, token) {
		return true
	}

	// A tied head shares what is trained in the embeddings, unless LoRA changes them as a whole, which unties the two.
	isUntied := !traits.Tied || (s.LoRA != nil && s.ChangesModule(traits.Table))
	return !isUntied && s.TrainsToken(traits.Table, token)
}

// lora returns the job's method, if that is LoRA. Inspect reports invalid settings.
func (s Settings) lora() (methods.LoRA, bool) {
	method, _ := methods.New(s.ForMethod())
	lora, ok := method.(methods.LoRA)
	return lora, ok
}
