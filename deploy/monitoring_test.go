//go:build e2e

package deploy

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// Every metric in the dashboard and the alerts is listed in docs/reference/metrics.md, which another test compares
// with the program.
func TestMonitoringUsesExistingMetrics(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../docs/reference/metrics.md")
	proxytest.Must(t, err)
	f := func(file, form string, least int) {
		t.Helper()
		text, err := os.ReadFile(file)
		proxytest.Must(t, err)
		found := 0
		for _, expr := range regexp.MustCompile(form).FindAllStringSubmatch(string(text), -1) {
			for _, name := range regexp.MustCompile(`\bweir_\w+`).FindAllString(expr[1], -1) {
				name = strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_count") // of a histogram
				if found++; !strings.Contains(string(manual), "| `"+name+"` |") {
					t.Errorf("%s uses the unknown metric %s", file, name)
				}
			}
		}
		if found < least {
			t.Errorf("%s names %d metrics only", file, found)
		}
	}
	f("monitoring/dashboard.json", `"expr": (.*)`, 12)
	f("monitoring/alerts.yml", `expr: (.*)`, 7)
}

// ruleTests is a promtool test in which one edge has lost a camera, an origin and its disk, is full, and has an
// expiring certificate.
const ruleTests = `
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'weir_passthrough_origin_up{instance="a",origin="cam7:554",source="/cam/7"}', values: '1 0x20'}
      - {series: 'weir_passthrough_origin_up{instance="a",origin="cam8:554",source="/cam/8"}', values: '0x20'}
      - series: 'weir_passthrough_origin_password_refused{instance="a",origin="cam7:554",source="/cam/7"}'
        values: '0x20'
      - series: 'weir_passthrough_origin_password_refused{instance="a",origin="cam8:554",source="/cam/8"}'
        values: '1x20'
      - {series: 'weir_passthrough_origin_up{instance="a",origin="dead:554",source=""}', values: '0x20'}
      - {series: 'weir_passthrough_origin_up{instance="a",origin="half:554",source=""}', values: '0x20'}
      - {series: 'weir_passthrough_origin_up{instance="b",origin="half:554",source=""}', values: '1x20'}
      - {series: 'weir_passthrough_origin_maintenance{instance="a",origin="dead:554",source=""}', values: '0x20'}
      - {series: 'weir_passthrough_origin_maintenance{instance="b",origin="dead:554",source=""}', values: '1x20'}
      - {series: 'weir_passthrough_origin_up{instance="a",origin="drained:554",source=""}', values: '0x20'}
      - {series: 'weir_passthrough_origin_maintenance{instance="a",origin="drained:554",source=""}', values: '1x20'}
      - {series: 'stream:must_run{stream="/runs"}', values: '1x20'}
      - {series: 'stream:must_run{stream="/stalls"}', values: '1x20'}
      - {series: 'stream:must_run{stream="/never"}', values: '1x20'}
      - {series: 'weir_splitter_stream_received_bytes_total{instance="a",stream="/runs"}', values: '9x20'}
      - {series: 'weir_splitter_stream_received_bytes_total{instance="b",stream="/runs"}', values: '0+9x20'}
      - {series: 'weir_splitter_stream_received_bytes_total{instance="a",stream="/stalls"}', values: '9x20'}
      - {series: 'weir_splitter_stream_received_bytes_total{instance="a",stream="/event"}', values: '9x20'}
      - {series: 'weir_admin_ready{instance="a"}', values: '0x20'}
      - {series: 'weir_front_certificate_expiry_timestamp_seconds{instance="a"}', values: '600000x20'}
      - {series: 'weir_front_certificate_expiry_timestamp_seconds{instance="b"}', values: '700000x20'}
      - {series: 'weir_cache_disk_failing{instance="a"}', values: '1x20'}
      - {series: 'weir_timeshift_lost_seconds_total{instance="a"}', values: '0+2x20'}
      - {series: 'weir_timeshift_lost_seconds_total{instance="b"}', values: '2x20'}
      - {series: 'weir_admission_refused_total{instance="a",reason="full"}', values: '0+5x20'}
      - {series: 'weir_admission_refused_total{instance="b",reason="unauthorized"}', values: '0+5x20'}
      - {series: 'weir_viewer_results_total{instance="a",result="served",reason="none"}', values: '0+90x20'}
      - {series: 'weir_viewer_results_total{instance="a",result="failed",reason="origin-status"}', values: '0+9x20'}
      - {series: 'weir_viewer_results_total{instance="b",result="rejected",reason="not-found"}', values: '0+90x20'}
      - {series: 'weir_passthrough_origin_results_total{origin="bad",result="failed",status="5xx"}', values: '0+9x20'}
      - {series: 'weir_passthrough_origin_results_total{origin="far",result="served",status="2xx"}', values: '0+9x20'}
      - {series: 'weir_passthrough_origin_first_byte_seconds_bucket{origin="far",le="1"}', values: '0+1x20'}
      - {series: 'weir_passthrough_origin_first_byte_seconds_bucket{origin="far",le="5"}', values: '0+9x20'}
      - {series: 'weir_passthrough_origin_first_byte_seconds_bucket{origin="far",le="+Inf"}', values: '0+9x20'}
      - {series: 'weir_passthrough_origin_first_byte_seconds_count{origin="far"}', values: '0+9x20'}
      - {series: 'weir_alerts_by_kind{instance="a",kind="disk_slow"}', values: '1x20'}
      - {series: 'weir_alerts_by_kind{instance="b",kind="draining"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname, source, origin, instance, stream) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="CameraDown",source="/cam/7",origin="cam7:554"}', value: 1}
          - {labels: '{alertname="CameraRefusesPassword",source="/cam/8",origin="cam8:554"}', value: 1}
          - {labels: '{alertname="OriginDown",origin="dead:554"}', value: 1}
          - {labels: '{alertname="StreamStopped",stream="/stalls"}', value: 1}
          - {labels: '{alertname="StreamStopped",stream="/never"}', value: 1}
          - {labels: '{alertname="EdgeUnready",instance="a"}', value: 1}
          - {labels: '{alertname="CertificateEnds",instance="a"}', value: 1}
          - {labels: '{alertname="CacheDiskFails",instance="a"}', value: 1}
          - {labels: '{alertname="TimeshiftGaps",instance="a"}', value: 1}
          - {labels: '{alertname="NoPlacesLeft",instance="a"}', value: 1}
          - {labels: '{alertname="ViewersFail",instance="a"}', value: 1}
          - {labels: '{alertname="OriginFails",origin="bad"}', value: 1}
          - {labels: '{alertname="OriginSlow",origin="far"}', value: 1}
          - {labels: '{alertname="EdgeHasProblem",instance="a"}', value: 1}
`

// promtool accepts the configuration, and the alerts fire as expected.
func TestAlerts(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "promtool", "prometheus")
	dir := t.TempDir()
	for _, name := range []string{"prometheus.yml", "alerts.yml"} {
		text, err := os.ReadFile("monitoring/" + name)
		proxytest.Must(t, err)
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "tests.yml"), []byte(ruleTests), 0o600))
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "admin-token"), []byte("secret"), 0o600))
	for _, args := range [][]string{{"check", "config", "prometheus.yml"}, {"test", "rules", "tests.yml"}} {
		cmd := exec.Command("promtool", args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %q: %v\n%s", args, err, out)
		}
	}
	text, err := os.ReadFile("monitoring/dashboard.json")
	proxytest.Must(t, err)
	if !json.Valid(text) {
		t.Error("the dashboard is not JSON")
	}
}
