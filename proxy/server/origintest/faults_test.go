package origintest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	wrtp "weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

// expectSilence reads until nothing arrives for pause. It fails the test if packets keep coming.
func expectSilence(t *testing.T, v *viewer, pause time.Duration) {
	t.Helper()
	defer v.Conn.SetReadDeadline(time.Now().Add(proxytest.Timeout))
	for end := time.Now().Add(proxytest.Timeout); time.Now().Before(end); {
		v.Conn.SetReadDeadline(time.Now().Add(pause))
		if _, err := v.In.Next(); errors.Is(err, os.ErrDeadlineExceeded) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
	t.Fatal("packets keep arriving")
}

func TestStall(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{})
	v := dial(t, o, "/live/radio")
	v.setup(1)
	v.ok("PLAY", v.URL)
	v.rtp(0)
	o.Stall(true)
	expectSilence(t, v, 200*time.Millisecond)
	v.ok("GET_PARAMETER", v.URL)
	o.Stall(false)
	v.rtp(0)
}

func TestMute(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{HTTP: proxytest.Host() + ":0"})
	v, ignored := dial(t, o, "/live/clock"), dial(t, o, "/live/clock")
	v.ok("OPTIONS", v.URL)
	o.Mute(true)
	ignored.Send("OPTIONS", ignored.URL)
	proxytest.Must(t, ignored.Conn.(*net.TCPConn).CloseWrite()) // the origin closes once it has read the request
	if m, err := ignored.In.Next(); !errors.Is(err, io.EOF) {
		t.Errorf("RTSP responds with %v, %v", m, err)
	}
	client := &http.Client{Timeout: 200 * time.Millisecond, Transport: &http.Transport{DisableKeepAlives: true}}
	if res, err := client.Get(o.HTTPURL() + "/hello.txt"); err == nil {
		res.Body.Close()
		t.Errorf("HTTP responds with %s", res.Status)
	}
	o.Mute(false)
	v.ok("OPTIONS", v.URL)
}

func TestDieAndRevive(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{HTTP: proxytest.Host() + ":0", UDP: true})
	v := dial(t, o, "/live/clock")
	before := v.setup(2)
	v.ok("PLAY", v.URL)
	v.rtp(0)
	file, err := net.Dial("tcp", strings.TrimPrefix(o.HTTPURL(), "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	fmt.Fprintf(file, "GET /hello.txt HTTP/1.1\r\nHost: x\r\n\r\n")
	if _, err := file.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	o.Die()
	o.Die()
	for err = nil; err == nil; { // skip packets in flight
		_, err = v.In.Next()
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("RTSP ended with %v, want a reset", err)
	}
	if _, err = io.Copy(io.Discard, file); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("HTTP ended with %v, want a reset", err)
	}
	for _, addr := range []string{o.URL(), o.HTTPURL()} {
		if c, err := net.Dial("tcp", addr[strings.LastIndex(addr, "/")+1:]); err == nil {
			c.Close()
			t.Errorf("%s still listens", addr)
		}
	}
	if c := o.Counts(); c.Open != 0 || c.Playing != 0 || c.Connections != 1 {
		t.Errorf("Counts after Die = %+v", c)
	}

	if err := o.Revive(); err != nil {
		t.Fatal(err)
	}
	if o.Revive() == nil {
		t.Error("revived while alive")
	}
	v = dial(t, o, "/live/clock")
	if after := v.setup(2); after[0] == before[0] || after[1] == before[1] {
		t.Errorf("SSRCs are %v, before they were %v", after, before)
	}
	v.ok("PLAY", v.URL)
	v.rtp(0)
}

// Die and Revive work even before Run has picked up the instance.
func TestDieEarly(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{})
	o.Die()
	if err := o.Revive(); err != nil {
		t.Fatal(err)
	}
	o.Die()
	if err := o.Revive(); err != nil {
		t.Fatal(err)
	}
	v := dial(t, o, "/live/clock")
	v.ok("DESCRIBE", v.URL)
}

// Revive retries while its port is briefly in use.
func TestReviveWaitsForItsPort(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{})
	o.Die()
	l, err := net.Listen("tcp", strings.TrimPrefix(o.URL(), "rtsp://"))
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(50*time.Millisecond, func() { l.Close() })
	if err := o.Revive(); err != nil {
		t.Fatal(err)
	}
	v := dial(t, o, "/live/clock")
	v.ok("DESCRIBE", v.URL)
}

// The fault methods are safe for concurrent use.
func TestConcurrentFaults(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{UDP: true, HTTP: proxytest.Host() + ":0"})
	var work sync.WaitGroup
	for i := range 30 {
		v := dial(t, o, "/live/clock")
		v.Send("DESCRIBE", v.URL)
		work.Go(o.ChangeSSRC)
		work.Go(func() { o.Stall(i%2 == 0) })
		work.Go(func() { o.Counts() })
		o.Die()
		if err := o.Revive(); err != nil {
			t.Fatal(err)
		}
	}
	work.Wait()
	o.Stall(false)
	v := dial(t, o, "/live/clock")
	v.setup(1)
	v.ok("PLAY", v.URL)
	v.rtp(0)
}

func TestChangeSSRC(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{})
	stored := dial(t, o, "/vod/clip")
	storedSSRC := stored.setup(1)[0]
	stored.ok("PLAY", stored.URL)
	v := dial(t, o, "/live/clock")
	before := v.setup(2)
	v.ok("PLAY", v.URL)
	if got := fmt.Sprintf("%08X", wrtp.SSRC(v.rtp(0))); got != before[0] {
		t.Errorf("SSRC = %s, SETUP announced %s", got, before[0])
	}
	o.ChangeSSRC()
	after := dial(t, o, "/live/clock").setup(2)
	if after[0] == before[0] || after[1] == before[1] {
		t.Fatalf("SETUP announces %v, previously %v", after, before)
	}
	seen := [4]bool{} // by channel: the new SSRC has appeared
	for seen != [4]bool{true, true, true, true} {
		c, pkt := v.Frame()
		got := fmt.Sprintf("%08X", ssrcOf(c, pkt))
		seen[c] = seen[c] || got == after[c/2]
		if seen[c] && got != after[c/2] {
			t.Fatalf("channel %d goes back to %s", c, got)
		}
	}
	if got := fmt.Sprintf("%08X", wrtp.SSRC(stored.rtp(0))); got != storedSSRC {
		t.Errorf("SSRC of a VOD stream = %s, SETUP announced %s", got, storedSSRC)
	}
	if c := o.Counts(); c.Playing != 2 || c.Pulls != 2 {
		t.Errorf("Counts = %+v", c)
	}
}

func TestLose(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{})
	v := dial(t, o, "/live/radio")
	v.setup(1)
	v.ok("PLAY", v.URL)
	// lost receives 20 packets, and returns the number missing between them.
	lost := func() (gaps int) {
		last := wrtp.Seq(v.rtp(0))
		for range 20 {
			seq := wrtp.Seq(v.rtp(0))
			gaps += int(seq - last - 1)
			last = seq
		}
		return gaps
	}
	o.Lose(5)
	n := 0
	for n = lost(); n == 0; n = lost() { // earlier packets may still be in flight
	}
	if n > 15 {
		t.Errorf("%d packets of 20 were lost", n)
	}
	o.Lose(0)
	for lost() > 0 { // skip packets in flight
	}
}

func TestFiles(t *testing.T) {
	t.Parallel()
	f := func(opt Options, path, want string) {
		t.Helper()
		opt.HTTP = proxytest.Host() + ":0"
		o := startOrigin(t, opt)
		res, err := http.Get(o.HTTPURL() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != 200 || !strings.HasPrefix(string(body), want) {
			t.Errorf("GET %s: %s %.20q %v", path, res.Status, body, err)
		}
		if c := o.Counts(); c.HTTPRequests != 1 || c.Connections != 0 {
			t.Errorf("Counts = %+v", c)
		}
		http.DefaultClient.CloseIdleConnections()
	}
	f(Options{}, "/hello.txt", "Hello")
	f(Options{}, "/clip.ts", "G")
	f(Options{Files: fstest.MapFS{"a/b": {Data: []byte("own")}}}, "/a/b", "own")
	if o := startOrigin(t, Options{}); o.HTTPURL() != "" {
		t.Errorf("HTTPURL = %s without files", o.HTTPURL())
	}
}

func TestBadOptions(t *testing.T) {
	f := func(opt Options) {
		t.Helper()
		if o, err := New(opt); err == nil {
			o.Die()
			t.Errorf("New(%+v) took it", opt)
		}
	}
	f(Options{Addr: "127.0.0.1:0", Live: []string{"cam"}})
	f(Options{Addr: "127.0.0.1:99999"})
	f(Options{Addr: "127.0.0.1:0", HTTP: "nonsense"})
}

// Packets that are queued during an SSRC change keep the SSRC that matches their timestamps.
func TestQueuedPacketsKeepOldSSRC(t *testing.T) {
	t.Parallel()
	const ssrc = 7
	c, s := testClip(t), &ssrcPatcher{}
	s.live[video] = []uint32{ssrc}
	n := newPacketizers(c)[video]
	var waiting [][]byte
	for range 3 {
		b := make([]byte, 4+wrtp.HeaderLen)
		b[0], b[4] = '$', 0x80
		n.last += 3600
		binary.BigEndian.PutUint32(b[8:], n.last)
		binary.BigEndian.PutUint32(b[12:], ssrc)
		waiting = append(waiting, b)
		s.change([tracks]uint32{video: n.jump()})
	}
	seen := map[uint32]bool{}
	for _, b := range waiting {
		s.patch(b)
		seen[wrtp.SSRC(b[4:])] = true
	}
	if len(seen) != 3 || !seen[ssrc] || seen[s.newest(ssrc).ssrc] {
		t.Errorf("three packets with SSRC changes between them have SSRCs %v", seen)
	}
}
