//go:build e2e

package bench

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

// childrenOf returns the IDs of the processes that a process has started.
func childrenOf(pid int) (all []int) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, name := range threads {
		text, _ := os.ReadFile(name)
		for field := range strings.FieldsSeq(string(text)) {
			child, _ := strconv.Atoi(field)
			all = append(all, child)
		}
	}
	return all
}

// A lagMeter measures how long after their time in the sender reports a WHEP viewer gets audio and video.
type lagMeter struct {
	mu           sync.Mutex
	clocks       map[uint32]rtp.ClockMapping // by SSRC
	audio, video []float64                   // in seconds
}

func (m *lagMeter) packet(_, pkt []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if ssrc, ntp, ts, ok := rtp.ParseSenderReport(pkt); ok {
		m.clocks[ssrc] = rtp.ClockMapping{At: rtp.FromNTP(ntp), TS: ts, Rate: 48000}
	}
	if !rtp.Valid(pkt) || rtp.IsRTCP(pkt) {
		return
	}
	if clock, ok := m.clocks[rtp.SSRC(pkt)]; ok {
		lags := &m.audio
		if pkt[1]&0x7f == rtcclient.H264 {
			lags, clock.Rate = &m.video, 90000
		}
		*lags = append(*lags, time.Since(clock.Time(rtp.Timestamp(pkt))).Seconds())
	}
}

// BenchmarkAudioConversion converts AAC for 100 WHEP viewers. It reports how much later than the video they get the
// audio, and the CPU time of the edge's ffmpeg processes relative to one that converts the stream with its defaults.
func BenchmarkAudioConversion(b *testing.B) {
	addr, ingest := proxytest.ClosedAddr(b), proxytest.ClosedAddr(b)
	edge := startMeasured(b, "weir", addr, exec.Command(harness.Binary(b), "-mode", "splitter", "-http", addr, "-rtsp=",
		"-rtmp", ingest, "-webrtc", "127.0.0.1:0", "-admin", "127.0.0.1:0", "-splitter.udp=", "-publish", "/live/",
		"-admission.shed-cpu=0", "-log.level=error"))
	harness.PublishBeeps(b, "aac -aac_coder fast -ac 2 -f flv rtmp://"+ingest+"/live/cam")
	url := "http://" + addr + "/live/cam"
	proxytest.WaitFor(b, "the stream", func() bool {
		ok, _ := harness.ResponseContains(url+"/plain.m3u8", "200", "")
		return ok
	})
	args := "-v error -analyzeduration 1 -i " + url + ".flv -vn -c:a libopus -b:a 128k -f null -"
	bare := proxytest.Start(b, exec.Command("ffmpeg", strings.Fields(args)...)).Cmd.Process.Pid
	playWHEP(b, edge, 99, &delivery{})
	m := lagMeter{clocks: map[uint32]rtp.ClockMapping{}}
	c, err := rtcclient.Offer(b.Context(), rtcclient.Options{
		URL: url + "/whep", HTTP: whepHTTP, Network: "udp", OnPacket: m.packet,
	})
	proxytest.Must(b, err)
	b.Cleanup(c.Close)
	proxytest.Must(b, c.Connect(b.Context()))
	harness.SleepUntil(b.Context(), time.Now().Add(2*time.Second))
	children := childrenOf(edge.pid)
	if len(children) != 1 {
		b.Fatalf("%d processes", len(children))
	}
	ours, theirs := cpuTime(b, children[0]), cpuTime(b, bare)
	harness.SleepUntil(b.Context(), time.Now().Add(10*time.Second))
	b.ReportMetric(float64(cpuTime(b, children[0])-ours)/float64(cpuTime(b, bare)-theirs), "cpu/bare")
	m.mu.Lock()
	defer m.mu.Unlock()
	b.ReportMetric(1000*(harness.Median(m.audio)-harness.Median(m.video)), "ms-added")
}
