//go:build e2e

package bench

import (
	"os"
	"os/exec"
	"testing"
	"time"

	srt "github.com/datarhei/gosrt"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// gosrtMain runs a plain gosrt server with one stream.
func gosrtMain(addr string) error {
	config, stream := srt.DefaultConfig(), srt.NewPubSub(srt.PubSubConfig{})
	return (&srt.Server{
		Addr: addr, Config: &config,
		HandleConnect: func(r srt.ConnRequest) srt.ConnType {
			if r.StreamId() == "publish:live/tv" {
				return srt.PUBLISH
			}
			return srt.SUBSCRIBE
		},
		HandlePublish:   func(c srt.Conn) { defer c.Close(); stream.Publish(c) },   //nolint:errcheck // viewers notice
		HandleSubscribe: func(c srt.Conn) { defer c.Close(); stream.Subscribe(c) }, //nolint:errcheck // viewers notice
	}).ListenAndServe()
}

// BenchmarkSRT measures the CPU time of Weir and of a plain gosrt server at once. Each has one publisher and 20
// viewers, all libsrt. The stream has 4 Mbit/s, half of which comes as one burst of 2 MB every 8 s.
func BenchmarkSRT(b *testing.B) {
	const viewers, runTime = 20, 24 * time.Second
	type server struct {
		name, addr string
		pid        int
		viewers    []*harness.TSChecker
		cpu        time.Duration
		bytes      int64
	}
	ts, addrs := harness.NewNumberedTS(b, 2e6, 2e6), []string{harness.FreeUDPAddr(b), harness.FreeUDPAddr(b)}
	gosrt := exec.Command(os.Args[0], "-test.run=^TestHelperProcess$")
	gosrt.Env = append(os.Environ(), "RELAY_HELPER=gosrt", "SRT_ADDR="+addrs[1])
	weir := exec.Command(harness.ReleaseBinary(b), "-mode", "splitter", "-publish", "/live/", "-srt", addrs[0],
		"-rtsp", "", "-http", "127.0.0.1:0", "-splitter.udp", "", "-admin", "127.0.0.1:0")
	all := []*server{
		{name: "weir", addr: addrs[0], pid: proxytest.Start(b, weir).Cmd.Process.Pid},
		{name: "gosrt", addr: addrs[1], pid: proxytest.Start(b, gosrt).Cmd.Process.Pid},
	}
	for _, s := range all {
		ts.Publish(b, "srt://"+s.addr+"?latency=400&streamid=publish:live/tv", 1)
	}
	<-time.After(3 * time.Second)
	for _, s := range all {
		for range viewers {
			s.viewers = append(s.viewers, ts.Play(b, "srt://"+s.addr+"?latency=400&streamid=read:live/tv"))
		}
	}
	<-time.After(2 * time.Second)
	sample := func() {
		for _, s := range all {
			s.cpu, s.bytes = cpuTime(b, s.pid)-s.cpu, -s.bytes
			for _, v := range s.viewers {
				s.bytes += v.Matched.Load()
			}
		}
	}
	sample()
	<-time.After(runTime)
	sample()
	b.ReportMetric(0, "ns/op")
	for _, s := range all {
		var dropped, breaks float64
		for _, v := range s.viewers {
			if breaks += float64(v.Breaks.Load()); v.Ended.Load() {
				dropped++
			}
		}
		b.ReportMetric(100*s.cpu.Seconds()/runTime.Seconds(), s.name+"-%core")
		b.ReportMetric(8*float64(s.bytes)/1e6/runTime.Seconds()/viewers, s.name+"-Mbit/s")
		b.ReportMetric(dropped, s.name+"-dropped")
		b.ReportMetric(breaks, s.name+"-breaks")
		if s.name == "weir" && (dropped+breaks > 0 || s.cpu > all[1].cpu*11/10) {
			b.Errorf("%.0f viewers dropped, %.0f breaks, CPU %v against %v", dropped, breaks, s.cpu, all[1].cpu)
		}
	}
}
