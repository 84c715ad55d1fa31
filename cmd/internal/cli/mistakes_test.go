package cli

import (
	"strings"
	"testing"
)

// The words of other programs are refused, with what to type instead.
func TestMistakesGetTheirFix(t *testing.T) {
	for typed, fix := range map[string]string{
		"trian r.yaml":               "did you mean train",
		"generate --adapter a hello": "carillon predict MODEL TEXT",
		"merge runs/a":               "carillon export MODEL --format merged",
		"status runs/a":              "carillon inspect RUN",
		"cancel job":                 "carillon jobs cancel",
		"cluster drain n1":           "carillon cluster nodes drain",
		"version":                    "carillon --version",

		"train d.csv --model m":                        "use --base MODEL",
		"train d.csv --model_name_or_path m":           "use --base MODEL",
		"train --data d.csv":                           "as in: carillon train mails.csv",
		"train r.yaml --num_train_epochs 3":            "use --epochs",
		"train r.yaml --learning-rate 1e-4":            "use --lr",
		"train r.yaml -lr 1e-4":                        "use --lr",
		"train r.yaml --batch_size 8":                  "use --batch-size",
		"train r.yaml --lora_r 8":                      "use --set lora.r=VALUE",
		"train r.yaml --output_dir o":                  "use --out",
		"train r.yaml --gradient_accumulation_steps 4": "write batch_size",
		"train r.yaml --template llama3":               "--set chat_template",
		"train r.yaml --price 3":                       "carillon estimate",
		"train r.yaml max_steps=3":                     "use --set max_steps=3",
		"train r.yaml --epochs many":                   "--epochs: ",
		"train r.yaml --lr 1 --set learning_rate=2":    "both set learning_rate",

		"predict --adapter a hello":                           "as in: carillon predict runs/mails",
		"predict a hello --top-p 0.9":                         "use --generation top_p=VALUE",
		"predict a hello --generation top=1":                  "expected one of the keys",
		"eval testdata/data/classes.csv a":                    "is not a model",
		"export a --gguf q8_0":                                "use --format gguf",
		"export a --dtype float16":                            "add --format merged",
		"export a --format gguf --dtype q4_0":                 "llama-quantize",
		"cluster ca token --dir ca --coordinators c1 --ttl 0": "or never",
		"serve a --port 80":                                   "use --listen",
		"reproduce a --steps 20":                              "such as 1..20",
	} {
		status, message := output(t, Carillon(), strings.Fields(typed)...)
		if status != 2 || !strings.Contains(message, fix) {
			t.Errorf("carillon %s: status %d, %q; want 2 and %q", typed, status, message, fix)
		}
	}
}
