package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
)

// viewersMain is the main function of the "crowd" command, which plays one stream with many viewers until SIGINT. It
// prints JSON with the viewers that played to the end (alive) or were disconnected (closed), the lost packets, and the
// viewers that were still receiving (at_the_end).
func viewersMain() {
	fs := flag.NewFlagSet("crowd", flag.ExitOnError)
	url := fs.String("url", "", "")
	n := fs.Int("n", 1, "")
	fs.Parse(os.Args[1:]) //nolint:errcheck // exits on error
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	members := make([]scriptViewer, *n)
	var wg sync.WaitGroup
	for i := range members {
		wg.Go(func() { members[i].watch(interrupted, *url) })
	}
	wg.Wait()
	report := map[string]float64{"alive": 0, "closed": 0, "lost": 0, "at_the_end": 0}
	for _, m := range members {
		report["lost"] += float64(m.stats.Lost)
		if m.wasReceiving {
			report["at_the_end"]++
		}
		if m.err == nil {
			report["alive"]++
			continue
		}
		fmt.Fprintln(os.Stderr, m.err)
		report["closed"]++
	}
	json.NewEncoder(os.Stdout).Encode(report) //nolint:errcheck
}

// A scriptViewer is one viewer of the "crowd" command.
type scriptViewer struct {
	stats        rtspclient.Stats
	wasReceiving bool // packets still arrived after SIGINT
	err          error
}

func (m *scriptViewer) watch(interrupted context.Context, url string) {
	defer func() {
		if errors.Is(m.err, rtspclient.ErrBye) && strings.Contains(url, "/vod/") {
			m.wasReceiving, m.err = true, nil // reached the end of the VOD asset
		}
	}()
	packet := make(chan struct{}, 1)
	v, err := rtspclient.Open(context.Background(),
		rtspclient.Options{URL: url, Timeout: proxytest.Timeout, OnPacket: func(int, []byte) {
			select {
			case packet <- struct{}{}:
			default:
			}
		}})
	if err != nil {
		m.err = err
		return
	}
	ctx, leave := context.WithCancel(context.Background())
	defer leave()
	done := make(chan error, 1)
	go func() { done <- v.Run(ctx) }()
	select {
	case m.err = <-done:
		m.stats = v.Stats()
		return
	case <-interrupted.Done():
	}
	m.stats = v.Stats()
	for range 2 { // the first packet may predate the signal
		select {
		case <-packet:
			m.wasReceiving = true
		case m.err = <-done:
			return
		case <-time.After(proxytest.Timeout):
			m.wasReceiving = false
		}
	}
	leave()
	m.err = <-done
}

// sendSignal is a script command that signals all background processes of a program: signal TERM weir. The built-in
// kill supports only KILL and INT.
func sendSignal(ts *testscript.TestScript, neg bool, args []string) {
	signals := map[string]syscall.Signal{"TERM": syscall.SIGTERM, "HUP": syscall.SIGHUP}
	if neg || len(args) != 2 || signals[args[0]] == 0 {
		ts.Fatalf("usage: signal TERM|HUP command")
	}
	for _, cmd := range ts.BackgroundCmds() {
		if filepath.Base(cmd.Path) == args[1] {
			ts.Check(cmd.Process.Signal(signals[args[0]]))
		}
	}
}

// await is a script command that polls for a condition:
//
//	await tcp ADDR               ADDR accepts connections
//	await refused ADDR           ADDR refuses connections
//	await http URL STATUS TEXT   the response has STATUS and contains TEXT
//	await certificate ADDR NAME  ADDR serves the certificate of NAME
//	await metric ADMIN NAME N    the metric is at least N
func await(ts *testscript.TestScript, neg bool, args []string) {
	var check func() (bool, string)
	switch {
	case neg:
		ts.Fatalf("await cannot be negated")
	case len(args) == 2 && args[0] == "tcp":
		check = func() (bool, string) { err := harness.Connect(args[1]); return err == nil, fmt.Sprint(err) }
	case len(args) == 2 && args[0] == "refused":
		check = func() (bool, string) { err := harness.Connect(args[1]); return err != nil, fmt.Sprint(err) }
	case len(args) == 3 && args[0] == "certificate":
		check = func() (bool, string) { return servesCertificate(args[1], args[2]) }
	case len(args) == 4 && args[0] == "http":
		check = func() (bool, string) { return harness.ResponseContains(args[1], args[2], args[3]) }
	case len(args) == 4 && args[0] == "metric":
		least, err := strconv.ParseFloat(args[3], 64)
		ts.Check(err)
		check = func() (bool, string) {
			n, err := harness.Metric(args[1], args[2])
			return err == nil && n >= least, fmt.Sprint(n, err)
		}
	default:
		ts.Fatalf("usage: await tcp|refused addr, await certificate addr name, await http url status text, await " +
			"metric admin name number")
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	last := ""
	for deadline := time.Now().Add(proxytest.Timeout); time.Now().Before(deadline); <-tick.C {
		ok, is := check()
		if ok {
			return
		}
		last = is
	}
	ts.Fatalf("await %s: last was %s", strings.Join(args, " "), last)
}

// get is a script command that prints the body of a GET response: get [-u USER:PASSWORD] URL.
func get(ts *testscript.TestScript, neg bool, args []string) {
	user, password, url := "", "", args[len(args)-1]
	if len(args) == 3 && args[0] == "-u" {
		user, password, _ = strings.Cut(args[1], ":")
	} else if neg || len(args) != 1 {
		ts.Fatalf("usage: get [-u user:password] url")
	}
	req, err := http.NewRequest(http.MethodGet, url, nil)
	ts.Check(err)
	if user != "" {
		req.SetBasicAuth(user, password)
	}
	res, err := http.DefaultClient.Do(req)
	ts.Check(err)
	defer res.Body.Close()
	_, err = io.Copy(ts.Stdout(), res.Body)
	ts.Check(err)
}

// rtsp is a script command that sends one RTSP request and checks the status: rtsp METHOD URL CODE.
func rtsp(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 3 {
		ts.Fatalf("usage: rtsp method url code")
	}
	host, _, _ := strings.Cut(strings.TrimPrefix(args[1], "rtsp://"), "/")
	c, err := net.Dial("tcp", host)
	ts.Check(err)
	defer c.Close()
	c.SetDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the next read or write fails too
	fmt.Fprintf(c, "%s %s RTSP/1.0\r\nCSeq: 5\r\n\r\n", args[0], args[1])
	m, err := wire.NewReader(bufio.NewReader(c)).Next()
	ts.Check(err)
	res, ok := m.(*wire.Response)
	if !ok || (fmt.Sprint(res.Code) == args[2]) == neg {
		ts.Fatalf("%s %s: %+v, want %s", args[0], args[1], m, args[2])
	}
	fmt.Fprintf(ts.Stdout(), "%d %s %v\n", res.Code, res.Phrase, res.Header)
}

// writeCertificate is a script command that writes a self-signed cert.pem and key.pem: certify NAME.
func writeCertificate(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: certify name")
	}
	ts.Check(harness.WriteKeyPair(ts.MkAbs("."), args[0]))
}

// servesCertificate reports whether addr serves a certificate with this common name, and returns the actual name.
func servesCertificate(addr, name string) (bool, string) {
	c, err := tls.Dial("tcp", addr, harness.InsecureTLS())
	if err != nil {
		return false, err.Error()
	}
	defer c.Close()
	got := c.ConnectionState().PeerCertificates[0].Subject.CommonName
	return got == name, got
}

// h2 is a script command that sends an HTTP/2 request and checks the status: h2 URL STATUS.
func h2(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: h2 url status")
	}
	tr := &http.Transport{TLSClientConfig: harness.InsecureTLS(), ForceAttemptHTTP2: true}
	defer tr.CloseIdleConnections()
	res, err := (&http.Client{Transport: tr}).Get(args[0])
	ts.Check(err)
	defer res.Body.Close()
	if res.Proto != "HTTP/2.0" || fmt.Sprint(res.StatusCode) != args[1] {
		ts.Fatalf("GET %s: %s %s, want HTTP/2.0 %s", args[0], res.Proto, res.Status, args[1])
	}
}

// httpRequest is a script command that sends a request, checks the status and prints the body: ask METHOD URL STATUS
// [BODY ['NAME: VALUE' ...]].
func httpRequest(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 3 {
		ts.Fatalf("usage: ask method url status [body ['name: value' ...]]")
	}
	body, fields := "", []string(nil)
	if len(args) > 3 {
		body, fields = args[3], args[4:]
	}
	req, err := http.NewRequest(args[0], args[1], strings.NewReader(body))
	ts.Check(err)
	for _, f := range fields {
		name, value, _ := strings.Cut(f, ": ")
		req.Header.Set(name, value)
	}
	res, err := http.DefaultClient.Do(req)
	ts.Check(err)
	defer res.Body.Close()
	_, err = io.Copy(ts.Stdout(), res.Body)
	ts.Check(err)
	if strconv.Itoa(res.StatusCode) != args[2] {
		ts.Fatalf("%s %s: %s, want %s", args[0], args[1], res.Status, args[2])
	}
}

// jsonnum is a script command that compares a number in a JSON object: jsonnum FILE KEY >= 5.
func jsonnum(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 4 {
		ts.Fatalf("usage: jsonnum file key >=|<=|== number")
	}
	var obj map[string]float64
	ts.Check(json.Unmarshal([]byte(ts.ReadFile(args[0])), &obj))
	got, ok := obj[args[1]]
	if !ok {
		ts.Fatalf("no %q in %v", args[1], obj)
	}
	var want float64
	_, err := fmt.Sscan(args[3], &want)
	ts.Check(err)
	holds := map[string]bool{">=": got >= want, "<=": got <= want, "==": got == want}[args[2]]
	if holds == neg {
		ts.Fatalf("%s is %v, want %s %v", args[1], got, args[2], want)
	}
}

// countLines is a script command that checks the number of lines in a file: lines FILE N.
func countLines(ts *testscript.TestScript, neg bool, args []string) {
	n := strings.Count(ts.ReadFile(args[0]), "\n")
	if (fmt.Sprint(n) == args[1]) == neg {
		ts.Fatalf("%s has %d lines, want %s", args[0], n, args[1])
	}
}
