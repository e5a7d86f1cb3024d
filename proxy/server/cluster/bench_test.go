package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// startGroup starts n nodes with production timing and no log.
func startGroup(b *testing.B, n int) (all []*testNode) {
	b.Helper()
	fast := defaultTuning
	fast.leaveDelay = 10 * time.Millisecond
	for i := range n {
		all = append(all,
			nodeConfig{name: fmt.Sprint("edge", i), join: all[:min(i, 1)], tuning: fast, quiet: true}.build(b).run())
	}
	waitForMembership(b, all...)
	return all
}

// BenchmarkTell measures the time until a message has reached all nodes, for urgent messages and for frequent updates.
func BenchmarkTell(b *testing.B) {
	for _, n := range []int{5, 9, 20} {
		all := startGroup(b, n)
		f := func(what string, topic func(i int) string) {
			b.Run(fmt.Sprintf("%s/nodes=%d", what, n), func(b *testing.B) {
				i := 0
				var took []time.Duration
				for b.Loop() {
					i++
					took = append(took, convergence(all, all[i%n], topic(i), fmt.Sprint(what, i)))
				}
				slices.Sort(took)
				b.ReportMetric(float64(took[len(took)/2].Milliseconds()), "ms-median")
				b.ReportMetric(float64(took[len(took)-1].Milliseconds()), "ms-worst")
			})
		}
		f("news", func(i int) string { return fmt.Sprint("news", i/n%20) })
		f("sample", func(int) string { return "sample" })
		for _, p := range all {
			p.leaveAndWait()
		}
	}
}

// convergence publishes a message, and returns how long it takes to reach all nodes.
func convergence(all []*testNode, from *testNode, topic, body string) time.Duration {
	began := time.Now()
	from.Tell(topic, []byte(body), time.Minute)
	for _, p := range all {
		for p != from && !strings.Contains(p.messages(topic), from.self.Name+"="+body) {
			<-time.After(time.Millisecond)
		}
	}
	return time.Since(began)
}

// BenchmarkTraffic measures the gossip traffic per node, when idle and when each node publishes a gauge every second.
func BenchmarkTraffic(b *testing.B) {
	const window = 10 * time.Second
	for _, size := range []int{0, 100, 1000} {
		b.Run(fmt.Sprintf("nodes=5/gauge=%d", size), func(b *testing.B) {
			all := startGroup(b, 5)
			sum := func() (udp, tcp uint64) {
				for _, p := range all {
					udp += p.transport.traffic.udpOut.Load()
					tcp += p.transport.traffic.tcpOut.Load()
				}
				return udp, tcp
			}
			<-time.After(2 * time.Second) // wait for the join traffic to end
			for b.Loop() {
				udp, tcp := sum()
				for range window / time.Second {
					for _, p := range all {
						if size > 0 {
							p.Tell("gauge", make([]byte, size), 10*time.Second)
						}
					}
					<-time.After(time.Second)
				}
				udp2, tcp2 := sum()
				b.ReportMetric(float64(udp2-udp)/5/window.Seconds(), "udpB/s/node")
				b.ReportMetric(float64(tcp2-tcp)/5/window.Seconds(), "tcpB/s/node")
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
