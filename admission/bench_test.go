package admission

import (
	"fmt"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// BenchmarkExistingSlot measures the admission cost of a segment request from a viewer that holds a slot.
func BenchmarkExistingSlot(b *testing.B) {
	g := newTestGate(b, "-admission.max-viewers=1000", "-admission.per-client=10", "-admission.bandwidth=10Gbit/s",
		"-admission.rate=100000")
	v := proxytest.NewViewer("http", "/cam/1.ts", 1)
	b.ReportAllocs()
	for b.Loop() {
		ticket, err := g.admit(v)
		if err != nil {
			b.Fatal(err)
		}
		ticket.Sent(1000)
		ticket.Close()
	}
}

// BenchmarkAdmit measures taking and freeing an RTSP slot, with all limits set and 10,000 other viewers.
func BenchmarkAdmit(b *testing.B) {
	g := newTestGate(b, "-admission.max-viewers=100000", "-admission.per-client=100", "-admission.per-stream=100000",
		"-admission.per-user=100",
		"-admission.bandwidth=1Tbit/s", "-admission.rate=10000000", "-admission.client-rate=10000000",
		"-admission.class=gold=100,bronze=70")
	var all []*proxy.Viewer
	for n := range 20000 {
		v := proxytest.NewViewer("rtsp", fmt.Sprintf("/cam%d", n%100), n)
		v.Subject = fmt.Sprint("subject", n)
		all = append(all, v)
	}
	for _, v := range all[:10000] {
		if _, err := g.admit(v); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	n := 10000
	for b.Loop() {
		if n++; n == len(all) {
			n = 10000
		}
		ticket, err := g.admit(all[n])
		if err != nil {
			b.Fatal(err)
		}
		if err := ticket.Declare(4 * mbit); err != nil {
			b.Fatal(err)
		}
		ticket.Close()
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "admits/s")
}
