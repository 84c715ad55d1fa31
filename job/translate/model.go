package translate

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// partOf is for keys that the rule of another key reads.
func partOf(here string) rule {
	return func(k key) Note { return Note{Fate: Kept, Here: join(k.here, here)} }
}

// withRevision returns a name on the Hub, with its revision if it has one.
func withRevision(name, revision any) any {
	if revision == nil {
		return name
	}
	return fmt.Sprintf("%v@%v", name, revision)
}

func baseModel(revision string) rule {
	return func(k key) Note { return k.keep("base_model", withRevision(k.value, k.from[revision]), "") }
}

func (r *recipe) axolotlBase() string {
	return textOf(withRevision(r.top.from["base_model"], r.top.from["revision_of_model"]))
}

func sameAsBase(k key) Note {
	return only(fmt.Sprint(k.from["base_model"]), "configuration and tokenizer are those of the base model")(k)
}

func resumed(k key) Note {
	if k.value == true || isOff(k.value) {
		return harmless("a job is resumed on request")
	}
	return refused("checkpoints of %s are not read; remove the key to start over, or name the checkpoint as the adapter or the base model",
		k.program)
}

// fasterPlugins are the packages of Axolotl's plugins that change only speed and logs.
var fasterPlugins = []string{"cut_cross_entropy", "liger", "kernels", "expert_parallel", "swanlab", "lm_eval"}

func plugins(k key) Note {
	for _, name := range namesOf(k.value) {
		if !slices.ContainsFunc(fasterPlugins, func(p string) bool { return strings.HasPrefix(name, "axolotl.integrations."+p+".") }) {
			return refused("%s may change what is trained; remove it to train without it", name)
		}
	}
	return harmless("they change only speed and logs")
}

// isLoRA reports whether the other program trains with LoRA.
func (r *recipe) isLoRA() bool {
	if r.program == axolotl {
		return !isOff(r.top.from["adapter"])
	}
	return r.top.from["finetuning_type"] != "full"
}

// continues reports whether an earlier adapter is trained further.
func (r *recipe) continues() bool {
	return !isOff(r.top.from["lora_model_dir"]) || !isOff(r.top.from["adapter_name_or_path"])
}

// ofLoRA applies a rule if a new adapter is made.
func ofLoRA(do rule) rule {
	return func(k key) Note {
		switch {
		case !k.isLoRA():
			return harmless("all weights are trained")
		case k.continues():
			return harmless("the earlier adapter has its own")
		}
		return do(k)
	}
}

// loraPlus is not an adapter setting there, but it is here.
func loraPlus(k key) Note {
	if k.isLoRA() && k.continues() {
		return miss("an earlier adapter is trained with its own settings")(k)
	}
	return ofLoRA(as("lora.loraplus_lr_ratio"))(k)
}

func earlierAdapter(k key) Note {
	if len(namesOf(k.value)) > 1 {
		return refused("expected one adapter; merge the others into the base model first")
	}
	return k.keep("init_from", k.value, "")
}

func asNames(here string) rule { return func(k key) Note { return k.keep(here, namesOf(k.value), "") } }

const targetModules, allLinear = "lora.target_modules", "all-linear"

func loraTarget(k key) Note {
	if k.value == "all" {
		return k.keep(targetModules, allLinear, "")
	}
	return k.keep(targetModules, namesOf(k.value), "")
}

var moduleName = regexp.MustCompile(`^[\w.]+$`)

// linearTargets translates lora_target_linear. Axolotl adds lora_target_modules to its list, where an expression matches nothing.
func linearTargets(k key) Note {
	names := slices.DeleteFunc(namesOf(k.from["lora_target_modules"]), func(name string) bool { return !moduleName.MatchString(name) })
	if len(names) == 0 {
		return k.keep(targetModules, allLinear, "")
	}
	return k.keep(targetModules, append([]string{allLinear}, names...), "")
}

func listedTargets(k key) Note {
	if isOff(k.from["lora_target_linear"]) {
		return k.keep(targetModules, k.value, "")
	}
	return linearTargets(k)
}

func unfrozen(k key) Note {
	if k.isLoRA() {
		return refused("Axolotl freezes all other parameters, also the adapter's; remove the key to train the adapter of the text model")
	}
	return as(k.name)(k)
}

// quantized translates the bits of the base model.
func quantized(bits int) rule {
	return func(k key) Note {
		switch {
		case !k.isLoRA():
			return refused("only frozen weights can be quantized; remove the key, or train an adapter")
		case bits == 4:
			return k.keep("load_in_4bit", true, "")
		case bits == 8:
			return k.keep("load_in_8bit", true, "the weights have a scale for each block of 64, and the activations are not quantized")
		}
		return refused("only 4 and 8 bits are supported; expected one of them")
	}
}

func quantizationBit(k key) Note {
	bits, _ := strconv.Atoi(k.text()) // it may be in quotes
	return quantized(bits)(k)
}

// adapter translates Axolotl's method. qlora has 4 bits, unless another key says 8.
func adapter(k key) Note {
	n := oneOf("method", map[string]string{"lora": "lora", "qlora": "lora"}, "the method is not supported")(k)
	if k.value == "qlora" && isOff(k.from["load_in_4bit"]) && isOff(k.from["load_in_8bit"]) {
		k.to["load_in_4bit"] = true
		n.Why = "with load_in_4bit"
	}
	if n.Fate == Kept && makesAdapter(k.recipe) && isOff(k.from["lora_target_linear"]) && isOff(k.from["lora_target_modules"]) {
		var err error
		if k.defaultTargets, err = k.files.QueryValueModules(k.axolotlBase()); err != nil {
			return refused("PEFT's default targets depend on the base model, which cannot be read (%v); set lora_target_modules", err)
		}
	}
	return n
}

// quantizer translates the library or the type of a quantization.
func quantizer(k key) Note {
	if slices.Contains([]string{"bnb", "bitsandbytes", "nf4"}, k.text()) {
		return harmless("4 bits are NF4, as in bitsandbytes")
	}
	return miss("4 bits are NF4, as in bitsandbytes")(k)
}
