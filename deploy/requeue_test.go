package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/testing/testtool"
)

// launch saves the job both before the time limit and after scancel. Only the first is requeued.
func TestSlurmScriptDoesNotRequeueACancelledJob(t *testing.T) {
	for state, want := range map[string]bool{"RUNNING": true, "COMPLETING": false} {
		dir := t.TempDir()
		for name, script := range map[string]string{"carillon": "exit 3", "squeue": "echo " + state, "scontrol": `echo "$@"`} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		cmd := testtool.Command(t, "bash", "slurm/carillon.sbatch", "recipe.yaml")
		cmd.Env = append(cmd.Environ(), "SLURM_JOB_ID=7", "PATH="+dir+":"+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 3 || strings.Contains(string(out), "requeue 7") != want {
			t.Errorf("%s: %v: %s", state, err, out)
		}
	}
}
