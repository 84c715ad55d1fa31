package translate

import (
	"cmp"
	"math"
	"regexp"
	"strings"
)

const perDevice = "for one GPU: multiply lanes by the number of GPUs that you had"

func lanes(k key) Note { return k.keep("lanes", k.value, perDevice) }

func batchSize(k key) Note {
	return k.keep("lanes", int(number(k.value)/cmp.Or(number(k.from["micro_batch_size"]), 1)), perDevice)
}

// hasMaxSteps reports whether max_steps ends training. In both programs it wins over epochs, and -1 turns it off.
func (r *recipe) hasMaxSteps() bool {
	steps := r.top.from["max_steps"]
	return !isOff(steps) && steps != -1
}

func maxSteps(k key) Note {
	if !k.hasMaxSteps() {
		return harmless("it is off")
	}
	return k.keep(k.name, k.value, "")
}

func epochs(k key) Note {
	if k.hasMaxSteps() {
		return harmless("max_steps decides")
	}
	return k.keep("num_epochs", k.value, "")
}

// warmsUp reports whether the schedule has a warmup: transformers' constant has none, unlike Carillon's.
func (r *recipe) warmsUp() bool {
	return r.top.from["lr_scheduler"] != "constant" && r.top.from["lr_scheduler_type"] != "constant"
}

func ofWarmup(do rule) rule {
	return func(k key) Note {
		if !k.warmsUp() {
			return harmless("the constant schedule has no warmup there")
		}
		return do(k)
	}
}

// hasWarmupSteps reports whether warmup_steps decides, not warmup_ratio. In Axolotl it does so even if it is 0.
func (r *recipe) hasWarmupSteps() bool {
	steps := r.top.from["warmup_steps"]
	return steps != nil && (r.program == axolotl || !isOff(steps))
}

func warmupSteps(k key) Note {
	switch {
	case !k.hasWarmupSteps():
		return harmless("it is off")
	case isFraction(k.value):
		return k.keep("warmup_ratio", k.value, "")
	}
	return k.keep(k.name, k.value, "")
}

func warmupRatio(k key) Note {
	if k.hasWarmupSteps() {
		return harmless("warmup_steps decides")
	}
	return k.keep(k.name, k.value, "")
}

// isFraction reports whether a number of steps is given as a fraction of the total.
func isFraction(steps any) bool { return number(steps) > 0 && number(steps) < 1 }

// interval translates the steps between evaluations, checkpoints or lines of progress.
func interval(k key) Note {
	switch {
	case !isFraction(k.value):
		return k.keep(k.name, k.value, "")
	case k.hasMaxSteps():
		return k.keep(k.name, int(math.Ceil(number(k.value)*number(k.from["max_steps"]))), "a fraction of max_steps")
	}
	return harmless("the number of steps is not known yet, so the default is used")
}

func scheduler(k key) Note {
	switch name := strings.TrimSuffix(k.text(), "_with_warmup"); name {
	case "linear", "cosine", "constant":
		return k.keep("lr_scheduler", name, "")
	}
	return Note{Fate: Missing, Why: "the schedule is cosine; linear and constant are the others"}
}

var (
	adamW   = regexp.MustCompile(`^(paged_|ao_)?adamw($|_)`)
	fewBits = regexp.MustCompile(`[48]bit|fp8`)
)

func optimizer(k key) Note {
	switch {
	case !adamW.MatchString(k.text()):
		return Note{Fate: Missing, Why: "the optimizer is AdamW, which may need another learning rate"}
	case fewBits.MatchString(k.text()):
		return k.keep("optimizer", "adamw", "with moments in 32 bits")
	}
	return k.keep("optimizer", "adamw", "")
}
