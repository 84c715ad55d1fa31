package bounded

import (
	"encoding/json"
	"testing"
)

type indices []int

func (l *indices) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, (*[]int)(l)) }

func TestErrorsSayWhereTheJSONIsWrong(t *testing.T) {
	for text, want := range map[string]string{
		`[]`:                        `a JSON array, expected an object`,
		`{"lora": {"r": "8"}}`:      `byte 15: field "lora.r" is a JSON string, expected an integer`,
		`{"lora": {"layers": "1"}}`: `byte 20: field "lora.layers" is a JSON string, expected a list`,
		`{"lora": {"r": 8`:          `truncated: the JSON is incomplete after 16 bytes`,
	} {
		var config struct {
			LoRA struct {
				R      int
				Layers indices
			}
		}
		if err := Unmarshal([]byte(text), &config); err == nil || err.Error() != want {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}
