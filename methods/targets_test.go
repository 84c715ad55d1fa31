package methods

import (
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/job"
	"carillon/nn"
)

var someModules = []string{
	"transformer.wte", "transformer.wpe",
	"transformer.h.0.attn.c_attn", "transformer.h.0.attn.c_proj", "transformer.h.0.mlp.c_fc", "transformer.h.0.mlp.c_proj",
	"transformer.h.1.attn.c_attn", "transformer.h.1.attn.c_proj", "transformer.h.1.mlp.c_fc", "transformer.h.1.mlp.c_proj",
	"transformer.h.11.mlp.c_fc", "lm_head", "score",
}

func TestTargetsMatchAsInPEFT(t *testing.T) {
	for _, tt := range []struct {
		include, exclude, saved []string
		layers                  []int
		want                    string // the targeted modules
	}{
		{[]string{"c_attn"}, nil, nil, nil, "h.0.attn.c_attn h.1.attn.c_attn"},
		{[]string{"c_proj"}, nil, nil, []int{1}, "h.1.attn.c_proj h.1.mlp.c_proj"},
		{[]string{"c_fc"}, nil, nil, []int{1, 11}, "h.1.mlp.c_fc h.11.mlp.c_fc"},
		{[]string{"mlp.c_proj"}, nil, nil, nil, "h.0.mlp.c_proj h.1.mlp.c_proj"},
		{[]string{"transformer.h.0.attn.c_attn"}, nil, nil, []int{1}, "h.0.attn.c_attn"}, // a whole path overrides layers_to_transform
		{[]string{"attn"}, nil, nil, nil, ""},
		{[]string{"wte"}, nil, nil, nil, "wte"},
		{[]string{"lm_head"}, nil, nil, nil, "lm_head"},
		{[]string{"score"}, nil, nil, nil, ""},
		{[]string{"c_attn", "c_fc"}, []string{"c_fc"}, nil, nil, "h.0.attn.c_attn h.1.attn.c_attn"},
		{[]string{"c_attn"}, []string{`.*\.1\..*`}, nil, nil, "h.0.attn.c_attn"},
		{[]string{"c_proj"}, nil, []string{"attn"}, nil, "h.0.mlp.c_proj h.1.mlp.c_proj"},
		{[]string{`.*\.h\.[01]\.mlp\.c_(fc|proj)`}, nil, nil, nil, "h.0.mlp.c_fc h.0.mlp.c_proj h.1.mlp.c_fc h.1.mlp.c_proj"},
		{[]string{`(?!.*attn).*c_proj`}, nil, nil, nil, "h.0.mlp.c_proj h.1.mlp.c_proj"},
		{[]string{`h\.0\.mlp\.c_fc|.*c_at`}, nil, nil, nil, ""}, // an expression must match the whole path
		{[]string{AllLinear}, []string{"c_proj", "c_fc"}, nil, nil, "h.0.attn.c_attn h.1.attn.c_attn"},
		{[]string{AllLinear}, []string{"c_proj", "c_attn"}, nil, []int{11}, "h.11.mlp.c_fc"},
	} {
		targets, err := newTargets("lora", tt.include, tt.exclude, tt.saved, tt.layers)
		if err != nil {
			t.Fatal(err)
		}

		var got []string
		for _, path := range someModules {
			isLinear := !strings.HasPrefix(path, "transformer.w")
			layer := nn.Linear{Role: map[string]nn.Role{"lm_head": nn.LMHead}[path]}
			if (isLinear && targets.changesLinear(path, layer)) || targets.has(path) {
				got = append(got, strings.TrimPrefix(path, "transformer."))
			}
		}

		if strings.Join(got, " ") != tt.want {
			t.Errorf("%v: %q are changed, want %q", tt, got, tt.want)
		}
		if err := targets.check(someModules); (err == nil) != (tt.want != "") {
			t.Errorf("%v: %v", tt, err)
		}
	}
}

func TestUnknownTargetsSuggestTheNearest(t *testing.T) {
	for name, want := range map[string]string{
		"c_atn":      `the model has no module "c_atn"; it has ["c_attn" `,
		"mlp.c_attn": `the model has no module "mlp.c_attn"; it has ["c_attn" `,
		"score":      "selects no module",
	} {
		targets, err := newTargets("lora", []string{name}, nil, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := targets.check(someModules); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", name, err, want)
		}
	}
}

// The error names the key that leaves no module.
func TestTargetsThatLeaveNoModuleAreRefused(t *testing.T) {
	for _, tt := range []struct {
		include, exclude []string
		layers           []int
		want             string
	}{
		{
			[]string{`.*\.q_proj`}, nil, nil,
			`lora.target_modules: ".*\\.q_proj" matches no full module path such as "transformer.h.11.mlp.c_fc"; ` +
				`the paths end in ["c_attn" "c_fc"`,
		},
		{
			[]string{"c_attn"}, nil, []int{12},
			`lora.layers_to_transform: [12] has no module of target_modules ["c_attn"]; the model's layers are 0 to 11`,
		},
		{[]string{AllLinear}, nil, []int{12}, "lora.layers_to_transform: [12]"},
		{[]string{"c_attn"}, []string{"attn.c_attn"}, nil, `lora.target_modules ["c_attn"] selects no module of ["c_attn" "c_fc" "c_proj"`},
	} {
		targets, err := newTargets("lora", tt.include, tt.exclude, nil, tt.layers)
		if err != nil {
			t.Fatal(err)
		}
		if err := targets.check(someModules); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v: %v, want %s", tt, err, tt.want)
		}
	}
}

// An entry that matches nothing is a mistake in a recipe, but an adapter that PEFT has saved may have one.
func TestEntriesThatMatchNothingAreRefusedInARecipe(t *testing.T) {
	for _, tt := range []struct {
		lora job.LoRA
		want string // "": no error
	}{
		{job.LoRA{RankPattern: map[string]int{"c_attn": 2, "c_atn": 4}}, `lora.rank_pattern: "c_atn" matches no target module`},
		{job.LoRA{AlphaPattern: map[string]float64{"c_fc": 4}}, `lora.alpha_pattern: "c_fc" matches no target module`},
		{job.LoRA{ExcludeModules: []string{"c_fc", "proj"}}, `lora.exclude_modules: "proj" matches no module`},
		{job.LoRA{ExcludeModules: []string{`h\.0.*`}}, `lora.exclude_modules: "h\\.0.*" matches no module`},
		{job.LoRA{LayersToTransform: []int{1, 12}}, "lora.layers_to_transform: layer 12 has no module"},
		{job.LoRA{RankPattern: map[string]int{`h\.1\..*`: 2}, ExcludeModules: []string{`.*h\.0.*`}, LayersToTransform: []int{1}}, ""},
	} {
		tt.lora.TargetModules = []string{"c_attn"}

		for _, refuseUnmatched := range []bool{false, true} {
			method, err := newLoRA(Settings{LoRA: &tt.lora, RefuseUnmatched: refuseUnmatched})
			if err != nil {
				t.Fatal(err)
			}

			err = method.(LoRA).Check(someModules, nil)
			wantsError := refuseUnmatched && tt.want != ""
			if wantsError != (err != nil) || (wantsError && !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("%+v, refuseUnmatched %t: %v; want %q", tt.lora, refuseUnmatched, err, tt.want)
			}
		}
	}
}

// An expression from an adapter may need years for one name.
func TestSlowExpressionsAreRefused(t *testing.T) {
	full := matchTimeout
	defer func() { matchTimeout = full }()
	matchTimeout = 10 * time.Millisecond

	const slow = `(?:[\w.]|[\w.]{2}|[\w.]{3})+!`
	base := job.LoRA{R: 1, LoraAlpha: 1, TargetModules: []string{"c_attn"}}
	for name, change := range map[string]func(*job.LoRA){
		"target_modules":  func(l *job.LoRA) { l.TargetModules = []string{slow} },
		"exclude_modules": func(l *job.LoRA) { l.ExcludeModules = []string{slow} },
		"rank_pattern":    func(l *job.LoRA) { l.RankPattern = map[string]int{slow: 1, slow + "!": 2} },
	} {
		l := base
		change(&l)
		method, err := newLoRA(Settings{LoRA: &l, LearningRate: 1})
		if err != nil {
			t.Fatal(err)
		}

		for _, module := range someModules {
			method.(LoRA).Scale(module)
		}
		if err := method.(LoRA).Check(someModules, nil); err == nil || !strings.Contains(err.Error(), "lora."+name) ||
			!strings.Contains(err.Error(), "takes more than") {
			t.Errorf("%s: %v; want that the expression takes too long", name, err)
		}
	}
}

func TestUnfrozenParametersMustExist(t *testing.T) {
	method, err := newFull(Settings{UnfrozenParameters: []string{`transformer\.h\.9`}})
	if err != nil {
		t.Fatal(err)
	}

	err = method.(Full).Check(nil, []string{"transformer.h.0.attn.c_attn.bias", "transformer.wte.weight"})
	want := `unfrozen_parameters: transformer\.h\.9 matches no parameter from its start; ` +
		`the model has ["transformer.h.0.attn.c_attn.bias" `
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%v, want %s", err, want)
	}
}

// Patterns from PEFT's documentation and the fixtures.
func TestPatternsMatchTheEndsOfPaths(t *testing.T) {
	ranks, err := newPatterns("lora.rank_pattern", map[string]int{
		"c_fc": 2, "h.1.mlp.c_fc": 6, "^transformer.h.0.attn.c_attn": 3, `h\.\d+\.attn\.c_proj`: 5, "proj": 9, "transformer.h.0": 7,
	})
	if err != nil {
		t.Fatal(err)
	}

	for path, want := range map[string]int{
		"transformer.h.0.mlp.c_fc":    2,
		"transformer.h.1.mlp.c_fc":    2, // c_fc comes before h.1.mlp.c_fc
		"transformer.h.0.attn.c_attn": 3,
		"transformer.h.1.attn.c_attn": 8,
		"transformer.h.1.attn.c_proj": 5,
		"transformer.h.0.mlp.c_proj":  8,
	} {
		if got := ranks.valueFor(path, 8); got != want {
			t.Errorf("%s has rank %d, want %d", path, got, want)
		}
	}
}

func TestModulesTrainedWholeAreNamedAsInPEFT(t *testing.T) {
	parameters := []string{"model.embed_tokens.weight", "model.norm.weight", "lm_head.weight"}
	for _, tt := range []struct {
		save    []string
		trained []string
		wrong   string
	}{
		{nil, nil, ""},
		{[]string{"lm_head"}, []string{"base_model.model.lm_head.weight"}, ""},
		{
			[]string{"embed_tokens", "norm"}, []string{"base_model.model.model.embed_tokens.weight", "base_model.model.model.norm.weight"},
			"",
		},
		{[]string{"classifier", "score"}, nil, ""}, // PEFT names both, whatever the model has
		{[]string{"lm_hed"}, nil, `no module "lm_hed" with parameters of its own; it has ["lm_head" `},
	} {
		method, err := newLoRA(Settings{
			Tuning: job.Tuning{LoRA: &job.LoRA{R: 8, LoraAlpha: 8, TargetModules: []string{"q"}, ModulesToSave: tt.save}},
		})
		if err != nil {
			t.Fatal(err)
		}

		var trained []string
		for _, name := range parameters {
			if key, ok := method.Trains(name); ok {
				trained = append(trained, key)
			}
		}
		if !slices.Equal(trained, tt.trained) {
			t.Errorf("%q: %q are trained, want %q", tt.save, trained, tt.trained)
		}

		err = method.(LoRA).checkSaved(nil, parameters)
		if (err == nil) != (tt.wrong == "") || (err != nil && !strings.Contains(err.Error(), tt.wrong)) {
			t.Errorf("%q: %v, want %q", tt.save, err, tt.wrong)
		}
	}
}

func TestAClassifierRefusesAMisspelledModuleToSave(t *testing.T) {
	parameters := []string{"bert.pooler.dense.weight", "classifier.weight"}
	for _, tt := range []struct {
		module              string
		fromRecipe, refused bool
	}{
		{"pooler", true, false},
		{"score", true, false},
		{"poler", true, true},
		{"poler", false, false},
	} {
		l := LoRA{ModulesToSave: []string{tt.module}, refuseUnmatched: tt.fromRecipe}
		if err := l.checkSaved(nil, parameters); (err != nil) != tt.refused {
			t.Errorf("%+v: got the error %v", tt, err)
		}
	}
}
