package plan

import (
	"strings"
	"testing"
)

func TestImportFindsTheDefaultTargetsOfPEFT(t *testing.T) {
	for name, want := range map[string]string{
		"llama": "q_proj v_proj", "gpt2": "c_attn", "t5": "q v", "families/models/phi3": "qkv_proj",
	} {
		got, err := namedFiles{ctx: t.Context()}.QueryValueModules("../../model/testdata/" + name)
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: %q, %v; want %s", name, got, err, want)
		}
	}
}
