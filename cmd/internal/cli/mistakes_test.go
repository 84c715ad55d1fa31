package cli

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"carillon/cluster/client"
	"carillon/cluster/ssh"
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

		"train d.csv --base m --method qlora":          "--method lora --set load_in_4bit=true",
		"export runs/a --format gguf --out model.gguf": "expected a directory such as model ",
		"export runs/a --out model.gguf":               "--format gguf",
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

		"r.yaml":                       "use carillon train r.yaml",
		"create m":                     "--format gguf",
		"train d.csv --val_file v.csv": "test_datasets={path: FILE}",
		"train d.csv v.csv":            "test_datasets={path: FILE}",
		"train r.yaml --set lora.r 8":  "use --set lora.r=8",
		"train r.yaml --resume step-5": "--resume takes no value",
		"train r.yaml --dry_run":       "use --dry-run",
		"launch r.yaml --dry-run":      "carillon train RECIPE --dry-run",
		"export a --format q4_k_m":     "use gguf with the dtype",
		"push a me/a --token t":        "HF_TOKEN",
		"serve a --api-key k":          "keys create NAME",
		"serve a --request-timeout 60": "such as 90s",

		"predict --adapter a hello":                           "as in: carillon predict runs/mails",
		"predict a hello --top-p 0.9":                         "use --generation top_p=VALUE",
		"predict a hello --generation top=1":                  "expected one of the keys",
		"eval testdata/data/classes.csv a":                    "is not a model",
		"chat me/a hello there":                               "carillon predict me/a 'hello there'",
		"jobs status":                                         "carillon cluster init",
		"train r.yaml --per_device_train_batch_size 8":        "use --batch-size",
		"train d.csv --input subject body":                    "--input subject,body",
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

func TestABusyPortGetsItsFix(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	status, message := output(t, Carillon(), "serve", "model", "--dir", t.TempDir(), "--backend", "go", "--listen", taken.Addr().String())
	if status != 1 || !strings.Contains(message, "--listen") || !strings.Contains(message, "choose another port") {
		t.Errorf("status %d, %q; want 1 and the flag to change", status, message)
	}
}

// When the hosts of launch do not answer, its error has two causes. The hint for the second names a flag that launch lacks.
func TestSilentHostsGetTheirFix(t *testing.T) {
	for cause, want := range map[error]string{ssh.ErrNoQuorum: "--resume", ssh.ErrUnreachable: "open that port"} {
		message := withHint(fmt.Errorf("%w: %w", cause, client.ErrNoAnswer))
		if !strings.Contains(message, want) {
			t.Errorf("the message is %q, want one with %q", message, want)
		}
	}
}

func TestWrongPathsGetTheirFix(t *testing.T) {
	for typed, fix := range map[string]string{
		"train ~/r.yaml":                                         "write the full path",
		"train nowhere.yaml":                                     "relative to the working directory",
		"launch r.yaml --hosts testdata/surface":                 "did you mean testdata/surface.txt?",
		"train testdata/data/classes.csv --base ./testdata/data": "has no config.json; give",
	} {
		status, message := output(t, Carillon(), strings.Fields(typed)...)
		if status != 1 || !strings.Contains(message, fix) {
			t.Errorf("carillon %s: status %d, %q; want 1 and %q", typed, status, message, fix)
		}
	}

	for path, fix := range map[string]string{
		"testdata/dta/clases.csv":    "did you mean testdata/data/classes.csv?",
		"testdata/data/classes.xlsx": "did you mean testdata/data/classes.csv?",
		"testdata/data/classes.yaml": "relative to the working directory,",
		"data/classes.csv":           "write testdata/data/classes.csv",
		"cli/testdata/surface.txt":   "write ../cli/testdata/surface.txt",
	} {
		_, err := os.Stat(path)
		if got := withHint(err); !strings.Contains(got, fix) {
			t.Errorf("%s: got %q, want %q", path, got, fix)
		}
	}
}
