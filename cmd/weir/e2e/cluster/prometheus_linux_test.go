//go:build e2e

package cluster

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

var testsPrometheus = flag.Bool("prometheus", false, "run Prometheus with the shipped alert rules, for four minutes")

// A monitoredEvent is a live stream at two nginx-rtmp origins, with LL-HLS viewers at two edges and a Prometheus.
type monitoredEvent struct {
	*harness.Fleet
	t          *testing.T
	origins    []string
	servers    []*proxytest.Process
	encoders   []*harness.RTMPClient
	prometheus string // its address
	segments   atomic.Int64
}

func startMonitoredEvent(t *testing.T, mustRun string) *monitoredEvent {
	m := &monitoredEvent{t: t}
	var flags []string
	for range 2 {
		addr := proxytest.ClosedAddr(t)
		m.origins = append(m.origins, addr)
		m.servers = append(m.servers, proxytest.Start(t, harness.NginxRTMP(t, addr, 4096)))
		proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
		encoder := harness.DialRTMP(t, addr, "publish", "show")
		proxytest.Go(t, func(ctx context.Context) { encoder.SendFrames(ctx, 1, func() bool { return false }) })
		m.encoders = append(m.encoders, encoder)
		flags = append(flags, "-origin", "rtmp://"+addr)
	}
	m.Fleet = harness.StartFleet(t, 2, append(flags, "-admission.shed-cpu=0")...)
	m.startPrometheus(mustRun)
	for i := range 6 {
		proxytest.Go(t, func(ctx context.Context) { m.play(ctx, m.Edges[i%2].HTTP+"/live/show/") })
	}
	proxytest.WaitFor(t, "the viewers play", func() bool { return m.segments.Load() >= 24 })
	proxytest.WaitFor(t, "Prometheus scrapes the edges", func() bool { return len(m.query("up == 1")) == 2 })
	return m
}

// startPrometheus runs Prometheus with the shipped rules. If mustRun is set, it enables their example for that stream.
func (m *monitoredEvent) startPrometheus(mustRun string) {
	text, err := os.ReadFile(harness.RepoPath("deploy/monitoring/alerts.yml"))
	proxytest.Must(m.t, err)
	if mustRun != "" {
		text = []byte(strings.NewReplacer("# - {record:", "- {record:", "/live/main", mustRun).Replace(string(text)))
	}
	config := fmt.Appendf(nil, `global: {scrape_interval: 5s, evaluation_interval: 5s}
rule_files: [%q]
scrape_configs: [{job_name: weir, static_configs: [{targets: [%q, %q]}]}]
`, proxytest.File(m.t, "alerts.yml", text), m.Edges[0].Host+harness.AdminPort, m.Edges[1].Host+harness.AdminPort)
	m.prometheus = proxytest.ClosedAddr(m.t)
	proxytest.Start(m.t, exec.Command("prometheus", "--config.file", proxytest.File(m.t, "prometheus.yml", config),
		"--storage.tsdb.path", m.t.TempDir(), "--web.listen-address", m.prometheus))
}

// query returns the labels of the series that an expression selects, or none if Prometheus does not respond.
func (m *monitoredEvent) query(expr string) (all []map[string]string) {
	_, body, _ := harness.Loopback(m.t).Get("http://" + m.prometheus + "/api/v1/query?query=" + url.QueryEscape(expr))
	var res struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	if json.Unmarshal(body, &res) == nil {
		for _, r := range res.Data.Result {
			all = append(all, r.Metric)
		}
	}
	return all
}

// play requests each next segment with a blocking reload. After an error it starts again, as hls.js does.
func (m *monitoredEvent) play(ctx context.Context, folder string) {
	get := func(name string) (lines []string) {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, folder+name, nil)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return nil
		}
		defer res.Body.Close()
		if body, _ := io.ReadAll(res.Body); res.StatusCode == http.StatusOK {
			return strings.Fields(string(body))
		}
		return nil
	}
	uris := func(lines []string) []string {
		return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return line[0] == '#' })
	}
	for proxy.Sleep(ctx, time.Second) {
		variants := uris(get("index.m3u8"))
		for query := ""; len(variants) > 0; {
			lines := get(variants[0] + query)
			listed, first := uris(lines), 0
			if len(listed) == 0 || slices.Contains(lines, "#EXT-X-ENDLIST") {
				break
			}
			for _, line := range lines {
				fmt.Sscanf(line, "#EXT-X-MEDIA-SEQUENCE:%d", &first) // other lines leave it as it is
			}
			if get(listed[len(listed)-1]) != nil {
				m.segments.Add(1)
			}
			query = fmt.Sprintf("?_HLS_msn=%d&_HLS_part=0", first+len(listed)+1)
		}
	}
}

func (m *monitoredEvent) endEvent() {
	for _, encoder := range m.encoders {
		encoder.Conn.Close()
	}
}

// The rules wait for a minute, and StreamStopped for two more. Alerts that are only pending count too.
func TestPrometheusRules(t *testing.T) {
	if !*testsPrometheus {
		t.Skip("needs -prometheus")
	}
	proxytest.Need(t, "prometheus", "prometheus")
	f := func(name, mustRun, want string, incident func(*monitoredEvent)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startMonitoredEvent(t, mustRun)
			<-time.After(15 * time.Second) // for a rate
			began, before := time.Now(), m.segments.Load()
			incident(m)
			<-time.After(90 * time.Second)
			if mustRun != "" {
				<-time.After(2 * time.Minute)
			}
			var got []string
			const expr = `count by (alertname, alertstate) (count_over_time(ALERTS{severity="critical"}[%.0fs]))`
			for _, labels := range m.query(fmt.Sprintf(expr, time.Since(began).Seconds())) {
				got = append(got, labels["alertname"]+" "+labels["alertstate"])
			}
			slices.Sort(got)
			if strings.Join(got, ", ") != want || len(m.query("up == 1")) != 2 {
				t.Errorf("critical alerts %q, want %q; %d edges are up", got, want, len(m.query("up == 1")))
			}
			if all := m.query(`count_over_time(ALERTS{alertstate="firing"}[10m])`); want == "" && len(all) > 0 {
				t.Errorf("alerts: %v", all)
			}
			t.Logf("viewers got %d segments since the incident", m.segments.Load()-before)
		})
	}
	f("end", "", "", (*monitoredEvent).endEvent)
	f("must run", "/live/show", "StreamStopped firing, StreamStopped pending", (*monitoredEvent).endEvent)
	f("drain", "", "", func(m *monitoredEvent) {
		awaitOrigins(m.t, m.Edges[0].Host, "is draining at every edge\n", "-drain", m.origins[0], "-everywhere")
		<-time.After(15 * time.Second) // for the stream to move
		m.servers[0].Kill()
	})
	f("upgrade", "", "", func(m *monitoredEvent) {
		for _, e := range m.Edges {
			e.Upgrade()
			m.WaitForMembers()
		}
	})
	f("dead origin", "", "OriginDown firing, OriginDown pending", func(m *monitoredEvent) { m.servers[0].Kill() })
}
