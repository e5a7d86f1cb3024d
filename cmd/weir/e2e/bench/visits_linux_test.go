//go:build e2e

package bench

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

const (
	churnClients  = 200
	churnInterval = 500 * time.Millisecond // between two sessions of one client
	churnRounds   = 3
)

// BenchmarkViewerChurn measures the server's CPU time per short session. 200 clients each connect twice a second, play
// until they reach the live edge, and leave. It alternates with an older release and with a baseline that sends canned
// responses of the same size, and reports medians.
func BenchmarkViewerChurn(b *testing.B) {
	source, baseline := startHelper(b, "source"), startHelper(b, "visited")
	origin := "rtsp://" + source.line(b)
	edge := func(name, binary string) *measuredProcess {
		addr := proxytest.ClosedAddr(b)
		return startMeasured(b, name, addr, exec.Command(binary, "-mode", "splitter", "-origin", origin, "-rtsp",
			addr, "-http", "",
			"-admin", "127.0.0.1:0", "-splitter.udp", "", "-log.level", "warn"))
	}
	all := []*measuredProcess{
		edge("older", harness.OptimizedOlderBinary(b, harness.Releases(b)[0])), edge("weir", harness.ReleaseBinary(b)),
		{name: "bare", addr: baseline.line(b), pid: baseline.pid},
	}
	for b.Loop() {
		for range churnRounds {
			for _, r := range all {
				r.churnRound(b)
			}
		}
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	for _, r := range all {
		b.ReportMetric(harness.Median(r.costs), r.name+"-µs/visit")
	}
	b.ReportMetric(harness.Median(all[1].costs)/harness.Median(all[0].costs), "weir/older")
}

// churnRound takes one measurement.
func (r *measuredProcess) churnRound(b *testing.B) {
	h := startHelper(b, "visitors", "VISITED="+r.addr)
	defer h.end(b)
	count := func() int {
		fmt.Fprintln(h.stdin)
		n, err := strconv.Atoi(h.line(b))
		proxytest.Must(b, err)
		return n
	}
	<-time.After(relayWarmUp)
	before, cpu := count(), cpuTime(b, r.pid)
	<-time.After(relayDuration)
	n, spent := count()-before, cpuTime(b, r.pid)-cpu
	cost := float64(spent.Microseconds()) / float64(n)
	b.Logf("%s: %.0f µs per visit, %.0f visits a second, %.1f %% of a core", r.name, cost,
		float64(n)/relayDuration.Seconds(), 100*spent.Seconds()/relayDuration.Seconds())
	if want := float64(churnClients) * relayDuration.Seconds() / churnInterval.Seconds(); float64(n) < 0.95*want {
		b.Fatalf("%d visits, want %.0f: this machine is too slow", n, want)
	}
	r.costs = append(r.costs, cost)
}

// churnClientsMain runs the clients. It prints the number of completed sessions for each line on stdin, and returns
// when stdin is closed.
func churnClientsMain(addr string, stdin io.Reader, stdout io.Writer) error {
	ctx, cancel := context.WithCancel(context.Background())
	var visits atomic.Int64
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	failed := make(chan error, churnClients)
	for i := range churnClients {
		wg.Go(func() {
			<-time.After(churnInterval * time.Duration(i) / churnClients)
			v := churnClient{addr: addr, br: bufio.NewReaderSize(nil, churnBufferSize)}
			for tick := time.Tick(churnInterval); ctx.Err() == nil; <-tick {
				if err := v.visit(); err != nil {
					failed <- err
					return
				}
				visits.Add(1)
			}
		})
	}
	for lines := bufio.NewScanner(stdin); lines.Scan(); {
		select {
		case err := <-failed:
			return err
		default:
			fmt.Fprintln(stdout, visits.Load())
		}
	}
	return nil
}

const churnBufferSize = 64 << 10

// A churnClient is an RTSP client that repeatedly connects, plays briefly and leaves.
type churnClient struct {
	addr string
	conn net.Conn
	br   *bufio.Reader
	in   *wire.Reader
}

// visit runs one session, until it receives video that the source sent after the PLAY request.
func (v *churnClient) visit() (err error) {
	if v.conn, err = net.Dial("tcp", v.addr); err != nil {
		return err
	}
	defer v.conn.Close()
	v.conn.SetDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the reads fail too
	v.br.Reset(v.conn)
	v.in = wire.NewReader(v.br)
	session := ""
	request := func(method, track, transport string) {
		if err == nil {
			session, err = v.request(method, track, transport, session)
		}
	}
	request("OPTIONS", "", "")
	request("DESCRIBE", "", "")
	request("SETUP", "/trackID=0", "RTP/AVP/TCP;unicast;interleaved=0-1")
	request("SETUP", "/trackID=1", "RTP/AVP/TCP;unicast;interleaved=2-3")
	requested := uint64(time.Now().UnixNano())
	request("PLAY", "", "")
	for live := false; err == nil && !live; {
		var m any
		m, err = v.in.Next()
		f, ok := m.(*wire.Frame)
		live = ok && f.Channel == 0 && len(f.Payload) >= sendTimeOffset+8 &&
			binary.BigEndian.Uint64(f.Payload[sendTimeOffset-rtpOffset:]) > requested
	}
	request("TEARDOWN", "", "")
	return err
}

// request sends a request, skips media until the response arrives, and returns the session ID.
func (v *churnClient) request(method, track, transport, session string) (string, error) {
	req := wire.Request{
		Method: method, URL: "rtsp://" + v.addr + "/live" + track, Header: wire.Header{
			{Name: "CSeq", Value: "1"}, {Name: "User-Agent", Value: "visitor"},
		},
	}
	if session != "" {
		req.Header.Add("Session", session)
	}
	if transport != "" {
		req.Header.Add("Transport", transport)
	}
	if _, err := v.conn.Write(req.Append(nil)); err != nil {
		return "", err
	}
	for {
		m, err := v.in.Next()
		if err != nil {
			return "", fmt.Errorf("%s: %w", method, err)
		}
		if res, ok := m.(*wire.Response); ok {
			if res.Code != 200 {
				return "", fmt.Errorf("%s: %d %s", method, res.Code, res.Phrase)
			}
			session, _, _ = strings.Cut(res.Header.Get("Session"), ";")
			return session, nil
		}
	}
}

// baselineRTSPMain runs the baseline server. It prints its address, and returns when stdin is closed.
func baselineRTSPMain(stdin io.Reader, stdout io.Writer) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	responses := map[string][]byte{}
	for _, method := range []string{"OPTIONS", "DESCRIBE", "SETUP", "PLAY", "TEARDOWN"} {
		responses[method] = sourceResponse(&wire.Request{Method: method,
			Header: wire.Header{{Name: "CSeq", Value: "1"}}}, l.Addr()).Append(nil)
	}
	responses["PLAY"] = append(responses["PLAY"], averageGOPBurst()...)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go serveCanned(c, responses)
		}
	}()
	fmt.Fprintln(stdout, l.Addr())
	_, err = io.Copy(io.Discard, stdin)
	return err
}

// serveCanned sends a prebuilt response to each request. It assumes that each read returns exactly one request.
func serveCanned(c net.Conn, responses map[string][]byte) {
	defer c.Close()
	for buf := make([]byte, 512); ; {
		n, err := c.Read(buf)
		if err != nil {
			return
		}
		method, _, _ := bytes.Cut(buf[:n], []byte(" "))
		c.Write(responses[string(method)]) //nolint:errcheck // the next read or write fails too
	}
}

// averageGOPBurst returns half a GOP with its audio, which is what a new viewer gets on average. The last packet's send
// time is in the future, so that the client considers itself live.
func averageGOPBurst() (b []byte) {
	media := newSource().media
	for _, u := range media[:len(media)/2] {
		for _, f := range u.frames {
			b = append(b, f...)
		}
	}
	last := packetizeFrame(false)[0]
	binary.BigEndian.PutUint64(last[sendTimeOffset:], math.MaxInt64)
	return append(b, last...)
}
