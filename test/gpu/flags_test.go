package gpu

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"carillon/backend"
	"carillon/job/tasks"
)

// A flag that only a test sets would make it check other programs than those that a user's GPU runs. This test needs no GPU.
func TestNoTestChangesXLAsFlags(t *testing.T) {
	anyFlag := regexp.MustCompile(`--xla_\w+`)

	// These flags change no program.
	harmless := regexp.MustCompile(`^--xla_(dump_\w+|gpu_cudnn_deviceless_compilation_mode)$`)

	for _, dir := range []string{"../accelerators", "../cudaemu", "../gpu"} {
		check(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if entry.IsDir() || path == "../gpu/flags_test.go" {
				return nil
			}

			content, err := os.ReadFile(path)
			for _, name := range anyFlag.FindAllString(string(content), -1) {
				if !harmless.MatchString(name) {
					t.Errorf("%s names %s; set flags in backend/environ.go, for tests and users alike", path, name)
				}
			}
			return err
		}))
	}
}

// Without autotuning, XLA forms Triton's matmuls only to take them apart again. So the test reads each program after the
// passes that form them, and not only its final form.
func TestNoMatmulBecomesATritonFusion(t *testing.T) {
	begin(t)
	needBF16(t)
	j := newJob(t, tiny("llama", wide), tasks.CausalLM, "max_steps=1")

	programsWithTriton := func(flags string) (count int) {
		dir := t.TempDir()
		flags += " --xla_dump_to=" + dir + " --xla_dump_hlo_as_text --xla_dump_hlo_pass_re=gemm"
		newMachine(t, "h100", emptyProgramCache(t), backend.FlagsEnv+"="+flags).train(j)

		dumps, err := filepath.Glob(filepath.Join(dir, "*.txt"))
		check(t, err)

		hasMatmuls := false
		for _, path := range dumps {
			hlo, err := os.ReadFile(path)
			check(t, err)

			hasMatmuls = hasMatmuls || bytes.Contains(hlo, []byte("__cublas"))
			if bytes.Contains(hlo, []byte("__triton_gemm")) {
				count++
			}
		}
		if !hasMatmuls {
			t.Fatalf("none of XLA's %d dumps has a call of cuBLAS", len(dumps))
		}
		return count
	}

	if n := programsWithTriton(""); n > 0 {
		t.Errorf("%d of XLA's dumps have a matmul in a Triton fusion", n)
	}

	t.Run("the dumps would show them", func(t *testing.T) {
		if programsWithTriton("--xla_gpu_enable_triton_gemm=true") == 0 {
			t.Error("XLA has renamed its Triton fusions, or the passes that form them")
		}
	})
}
