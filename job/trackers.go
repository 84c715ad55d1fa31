package job

import "slices"

// ReportsToMLflow reports whether the process that waits for the job logs it to MLflow.
func (s Saving) ReportsToMLflow() bool {
	return slices.Contains(s.ReportTo, "mlflow")
}
