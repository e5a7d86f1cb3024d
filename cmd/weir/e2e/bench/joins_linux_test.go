//go:build e2e

package bench

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// BenchmarkJoins starts 2,000 viewers of a stream of 2 Mbit/s at once, late in a GOP. It reports the longest pause of a
// viewer that is already playing, and the time until all have their first 64 KiB.
func BenchmarkJoins(b *testing.B) {
	binaries, source := builds(b), startHelper(b, "source", "SOURCE_MBITS=2").line(b)
	for _, protocol := range []string{"rtsp", "flv"} {
		b.Run(protocol, func(b *testing.B) {
			compareBuilds(b, func() (got [2]figures) {
				for i, binary := range binaries {
					got[i] = measureJoins(b, binary, source, protocol)
				}
				return got
			})
		})
	}
}

func measureJoins(b *testing.B, binary, source, protocol string) figures {
	weir, rtsp := startBuild(b, binary, "-origin", "rtsp://"+source, "-admission.shed-cpu", "0")
	defer weir.stop()
	watcher := edgetest.Watch(b, "rtsp://"+rtsp+"/live", "tcp")
	defer watcher.Leave()
	edgetest.WaitForPackets(b, []*edgetest.Watcher{watcher}, 0, 1)
	joiners := make([]joiner, 2000)
	for i := range joiners {
		if protocol == "rtsp" {
			joiners[i] = newRTSPJoiner(b, rtsp)
		} else {
			joiners[i] = newJoiner(b, weir.addr, "GET /live.flv HTTP/1.1\r\nHost: edge\r\n\r\n")
		}
		defer joiners[i].Close()
	}
	sinceKeyframe := time.Since(watcher.Received(0)[0].At) % sourcePeriod
	<-time.After((sourcePeriod*7/4 - sinceKeyframe) % sourcePeriod)

	before, began := len(watcher.Received(0)), time.Now()
	for _, j := range joiners {
		_, err := io.WriteString(j, j.request)
		proxytest.Must(b, err)
	}
	start := make([]byte, 64<<10)
	for _, j := range joiners {
		_, err := io.ReadFull(j, start)
		proxytest.Must(b, err)
	}
	took := time.Since(began)
	edgetest.WaitForPackets(b, []*edgetest.Watcher{watcher}, 0, 100)
	var pause time.Duration
	packets := watcher.Received(0)
	for i := before; i < len(packets); i++ {
		pause = max(pause, packets[i].At.Sub(packets[i-1].At))
	}
	return figures{"ms-pause": float64(pause.Milliseconds()), "ms-all": float64(took.Milliseconds())}
}

// A joiner is a viewer that starts with one more request.
type joiner struct {
	net.Conn
	request string
}

func newJoiner(b *testing.B, addr, request string) joiner {
	conn, err := net.Dial("tcp", addr)
	proxytest.Must(b, err)
	proxytest.Must(b, conn.SetDeadline(time.Now().Add(proxytest.Timeout)))
	return joiner{conn, request}
}

func newRTSPJoiner(b *testing.B, addr string) joiner {
	j := newJoiner(b, addr, "")
	c := churnClient{addr: addr, conn: j, in: wire.NewReader(bufio.NewReader(j))}
	session, err := c.request("SETUP", "/trackID=0", "RTP/AVP/TCP;unicast;interleaved=0-1", "")
	proxytest.Must(b, err)
	_, err = c.request("SETUP", "/trackID=1", "RTP/AVP/TCP;unicast;interleaved=2-3", session)
	proxytest.Must(b, err)
	j.request = fmt.Sprintf("PLAY rtsp://%s/live RTSP/1.0\r\nCSeq: 1\r\nSession: %s\r\n\r\n", addr, session)
	return j
}
