package modernbert

import (
	"os"
	"testing"
)

func FuzzParseConfig(f *testing.F) {
	config, err := os.ReadFile("../../model/testdata/families/models/modernbert-cls/config.json")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(config)

	f.Fuzz(func(t *testing.T, config []byte) {
		m, err := ParseConfig(config)
		if err != nil {
			return
		}

		for i := range m.NumHiddenLayers {
			if 2*len(m.layers[i].rotary.Frequencies) > m.HiddenSize/m.NumAttentionHeads {
				t.Errorf("%s was read as %+v", config, m)
			}
		}
	})
}
