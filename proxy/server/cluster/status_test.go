package cluster

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestStatusAndMetrics(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewPedanticRegistry()
	a := nodeConfig{name: "a", registry: reg}.build(t).run()
	b := nodeConfig{name: "b", join: []*testNode{a},
		identity: Identity{Role: Origin, Weight: 2, Capacity: 500, Paths: []string{"/vod/"}}}.build(t).run()
	waitForMembership(t, a, b)
	b.Tell("t", []byte("x"), time.Minute)
	waitForMessages(t, a, "t", "b=x")
	text, err := json.Marshal(a.Status())
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`"name":"b"`, `"role":"origin"`, `"capacity":500`, `"weight":2`, `"state":"alive"`, `"/vod/"`,
		`"rejected_total"`, `"health_score":`,
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the status has no %s: %s", want, text)
		}
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += " " + l.GetValue()
			}
			got[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	f := func(name string, lowest, highest float64) {
		t.Helper()
		if v, ok := got[name]; !ok || v < lowest || v > highest {
			t.Errorf("%s = %v, %v, want %v to %v", name, v, ok, lowest, highest)
		}
	}
	f("weir_cluster_nodes edge alive", 1, 1)
	f("weir_cluster_nodes origin alive", 1, 1)
	f("weir_cluster_nodes edge left", 0, 0)
	f("weir_cluster_records", 1, 3)
	f("weir_cluster_records_bytes", 40, 500)
	f("weir_cluster_rejected_total own", 0, 0)
	f("weir_cluster_sent_bytes_total tcp", 1, 1e6)
	f("weir_cluster_sent_bytes_total udp", 0, 1e6)
	f("weir_cluster_received_bytes_total tcp", 1, 1e6)
	if highest := 9 + 4 + len(countedReasons) + 4; len(got) != highest {
		t.Errorf("%d metrics, want %d", len(got), highest)
	}
}
