package job

import (
	"strings"
	"testing"
)

const adapterHash = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"

// The contents of the initial adapter are part of a job's identity; its path is not.
func TestIdentityIncludesTheInitialAdapter(t *testing.T) {
	none := parsed(t, small)
	from := func(dir, hash string) Spec {
		s := none
		s.InitFrom, s.InitSHA256 = dir, hash
		return s
	}
	here, moved, other := from("a", adapterHash), from("b", adapterHash), from("a", strings.Repeat("0", 64))
	id := func(s Spec) [32]byte { return s.Identity([32]byte{}, [32]byte{}) }
	if id(here) != id(moved) || len(here.IdentityDiff(moved)) > 0 {
		t.Errorf("moving the adapter makes another job: %q", here.IdentityDiff(moved))
	}
	for _, s := range []Spec{none, other} {
		if diff := here.IdentityDiff(s); id(here) == id(s) || len(diff) != 1 || !strings.HasPrefix(diff[0], "init_from is \""+adapterHash) {
			t.Errorf("another initial adapter: %q", diff)
		}
	}
}

func TestWithSectionOf(t *testing.T) {
	s := parsed(t, small+"init_from: adapters/mine\n")
	if s.LoRA != nil || s.Validate() != nil {
		t.Fatalf("with init_from the section is %+v, %v; want none", s.LoRA, s.Validate())
	}
	adapter := Spec{Tuning: Tuning{LoRA: &LoRA{R: 3, LoraAlpha: 5, TargetModules: []string{"c_fc"}, Bias: "none"}}}
	if got := s.WithSectionOf(adapter); got.LoRA.R != 3 || s.LoRA != nil {
		t.Errorf("section %+v; before %+v", got.LoRA, s.LoRA)
	}
	own := parsed(t, small+"lora: {r: 4}\ninit_from: adapters/mine\n")
	if got := own.WithSectionOf(adapter); got.LoRA.R != 4 {
		t.Errorf("the recipe's section became %+v", got.LoRA)
	}
	set := parsed(t, small)
	if err := set.Set("init_from", "adapters/mine"); err != nil || set.LoRA != nil {
		t.Errorf("after Set(init_from) the section is %+v, %v; want none", set.LoRA, err)
	}
	saved := s.WithSectionOf(adapter)
	saved.InitSHA256 = adapterHash
	if got := s.WithResolved(saved); got.InitSHA256 != adapterHash || got.LoRA.R != 3 {
		t.Errorf("resumed: init_sha256 %q, section %+v", got.InitSHA256, got.LoRA)
	}
}

// The default learning rate depends on the adapter's section: it is lower for par_bn.
func TestWithSectionOfSetsTheLearningRate(t *testing.T) {
	s := parsed(t, strings.Replace(small, "method: lora", "method: adapter", 1)+"init_from: adapters/mine\n")
	if got := s.WithSectionOf(Spec{Tuning: Tuning{Bottleneck: &Bottleneck{Architecture: "par_bn"}}}).LearningRate; got != 3e-4 {
		t.Errorf("learning_rate %v, want %v", got, 3e-4)
	}
	s.LearningRate = 0.25
	if got := s.WithSectionOf(Spec{Tuning: Tuning{Bottleneck: &Bottleneck{Architecture: "par_bn"}}}).LearningRate; got != 0.25 {
		t.Errorf("learning_rate %v, want the recipe's", got)
	}
}

func TestParseRefusesInitFrom(t *testing.T) {
	for _, tt := range []struct{ more, want string }{
		{"init_sha256: " + adapterHash, "init_sha256: "},
		{"init_from: a\ninit_sha256: " + strings.ToUpper(adapterHash), "expected a SHA-256 in lower-case hex"},
		{"init_from: a\ninit_sha256: abc", "expected a SHA-256 in lower-case hex"},
	} {
		if _, err := Parse("r.yaml", []byte(small+tt.more+"\n")); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v; want %s", tt.more, err, tt.want)
		}
	}
	for _, method := range []string{"full", "bitfit", "feature"} {
		text := strings.Replace(small, "method: lora", "method: "+method, 1) + "init_from: a\n"
		if _, err := Parse("r.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), "init_from: method "+method+" cannot") {
			t.Errorf("method %s: %v", method, err)
		}
	}
}
