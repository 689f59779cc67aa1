package doctorcmd

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestDoctorProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		p := &doctorProgress{line: &output.Progress{}, stderr: &stderr}
		p.step("quick", 0, 0)
		time.Sleep(9 * time.Second)
		p.step("race", 4, 250)
		time.Sleep(25 * time.Second)
		p.end()
		time.Sleep(time.Minute)
		require.Equal(t, "waiting for the store for 10s: race: 4 of 250\nwaiting for the store for 20s: race: 4 of 250\n", stderr.String())
	})
}

func TestCostForecast(t *testing.T) {
	r := &doctor.Report{Bucket: "s3://wpd", SmallCreates: []time.Duration{30 * time.Millisecond}}
	prices, _ := requestbudget.PricesOrS3(r.Bucket)
	var text strings.Builder
	require.NoError(t, forecastCost(r, prices).print(&text, output.Ink{}))
	require.Regexp(t, `(?m)^request_budget: 0 \(default\) +38\.\d ms +44\.\d ms +66\.7 +\$1,063\n`+
		`request_budget: 200 .* \$200\nrequest_budget: 50 .* \$50\n.*Amazon S3 Standard`, text.String())
	object, err := json.Marshal(forecastCost(r, prices))
	require.NoError(t, err)
	require.Contains(t, string(object), `"creates_per_s":3.1,"usd_per_month":50}]}`)

	r.Findings = []doctor.Finding{{Verdict: doctor.Broken}}
	require.Nil(t, forecastCost(r, prices), "no setting suits an unsafe bucket")
	require.Nil(t, forecastCost(&doctor.Report{}, prices), "nothing was measured")
}

func TestClockText(t *testing.T) {
	for want, c := range map[string]*doctor.Clock{
		"the store does not tell the time":         nil,
		"2.00 s to 3.00 s ahead of this machine's": {Min: 2 * time.Second, Max: 3 * time.Second},
		"2.00 s to 3.00 s behind this machine's":   {Min: -3 * time.Second, Max: -2 * time.Second},
		"as this machine's, to within 3.00 s":      {Min: -3 * time.Second, Max: 2 * time.Second},
	} {
		require.Equal(t, want, clockText(c))
	}
}

func TestSigningText(t *testing.T) {
	require.Contains(t, signingText(&doctor.Signing{MBPerS: 505}), "505 MB/s on this machine; that does not limit them")
	require.Contains(t, signingText(&doctor.Signing{MBPerS: 505, Limits: true}), "unsigned_payload=true")
}

func TestDoctorAdvisesNoMoreTimeAfterARefusal(t *testing.T) {
	for seen, want := range map[string]string{
		"delete x: 4 attempts: permission denied: StatusCode: 403": "allow these credentials",
		"not tested: the time was over":                            "--timeout",
	} {
		_, try := exit.Classify(doctorVerdict(&doctor.Report{Findings: []doctor.Finding{{Verdict: doctor.Unclear, Seen: seen}}}))
		require.Contains(t, try, want)
	}
}
