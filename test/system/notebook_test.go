package system

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"carillon/internal/testtool"
)

// The example notebook runs with the program that pip installs from a wheel. Its last cell checks the model's probabilities.
func TestPythonRunsTheNotebook(t *testing.T) {
	needModules(t, "nbclient", "ipykernel", "matplotlib", "pandas", "sentence_transformers", "wheel")

	const script = `
		cp --parents LICENSE docs/guides/notebook.ipynb recipes/data/mails.csv deploy/release/wheel.sh "$WORK"
		go run ./cmd/release "$WORK/out/release-files" "$VERSION"

		cd "$WORK"
		mkdir out/release
		sh deploy/release/wheel.sh "$PROGRAM" "$ARCH"
		python -m pip install --no-deps --no-index --target installed out/release/*.whl

		PATH="$WORK/installed/bin:$PATH" jupyter execute --inplace docs/guides/notebook.ipynb`

	work := t.TempDir()
	cmd := testtool.Command(t, "sh", "-euc", script)
	cmd.Dir = "../.."
	cmd.Env = append(cmd.Environ(), "WORK="+work, "PROGRAM="+buildCarillon(t), "ARCH="+runtime.GOARCH, "VERSION=0.0.0",
		"PATH="+filepath.Dir(program(t, pythonEnv))+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	executed, err := os.ReadFile(filepath.Join(work, "docs/guides/notebook.ipynb"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(executed), `"image/png"`) {
		t.Errorf("the notebook has no plot:\n%s", executed)
	}
}
