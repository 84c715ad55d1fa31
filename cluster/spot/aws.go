package spot

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
)

// runsOnAWS reports whether the firmware's strings are those of an EC2 instance, on the Nitro or the Xen hypervisor.
func runsOnAWS(firmware func(name string) string) bool {
	return firmware("sys_vendor") == "Amazon EC2" || strings.Contains(firmware("product_version"), "amazon")
}

// awsTimeout bounds a request to the metadata service.
const awsTimeout = 5 * time.Second

// monitorAWS polls the instance metadata service for a spot interruption, a scale-in and a rebalance
// recommendation. AWS_EC2_METADATA_SERVICE_ENDPOINT replaces the service's address.
// (AWS, EC2 User Guide: "Spot Instance interruption notices", "EC2 instance rebalance
// recommendations".)
func monitorAWS(ctx context.Context, notify func(Notice)) {
	client := imds.New(imds.Options{HTTPClient: metadataClient(awsTimeout)})
	poll(ctx, pollInterval, func() {
		var action struct {
			Action string    `json:"action"` // terminate, stop or hibernate
			Time   time.Time `json:"time"`
		}
		if json.Unmarshal(readAWS(ctx, client, "spot/instance-action"), &action) == nil {
			notify(Notice{Cloud: AWS, Event: "spot interruption (" + action.Action + ")", At: action.Time, Leave: true})
		}

		if string(readAWS(ctx, client, "autoscaling/target-lifecycle-state")) == "Terminated" {
			notify(Notice{Cloud: AWS, Event: "the autoscaling group removes this machine", Leave: true})
		}

		if json.Valid(readAWS(ctx, client, "events/recommendations/rebalance")) {
			notify(Notice{Cloud: AWS, Event: "rebalance recommendation: an interruption is likely"})
		}
	})
}

// readAWS returns the metadata at a path, or nil if it cannot be read. That is the normal case for the path of an
// interruption notice, which exists only once the notice has been given.
func readAWS(ctx context.Context, client *imds.Client, path string) []byte {
	out, err := client.GetMetadata(ctx, &imds.GetMetadataInput{Path: path})
	if err != nil {
		return nil // Status 404 means that there is no notice. After other errors, the next poll tries again.
	}
	defer out.Content.Close()
	text, _ := io.ReadAll(out.Content) // After a read error, the partial text matches no notice, and is ignored.
	return text
}
