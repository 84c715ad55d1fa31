package predict

import "testing"

func FuzzParseReference(f *testing.F) {
	f.Add([]byte(`{"version":1,"files":{"a":"b"},"probes":[{"messages":[{"role":"user","content":"c"}],"outputs":[1]}]}`))
	f.Add([]byte(`{"version":1,"files":{"a":"b"},"probes":[{"text":"c"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := parseReference(text)
		for _, p := range r.Probes {
			if err == nil && len(p.Outputs) == 0 {
				t.Errorf("%q is accepted, and a probe has nothing to compare", text)
			}
		}
	})
}
