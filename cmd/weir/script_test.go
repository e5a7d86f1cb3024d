package main

import (
	"bufio"
	"context"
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
	"go.uber.org/zap"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/viewer"
	"weir/proxy/wire"
)

// originMain is an origin as a process.
func originMain() {
	fs := flag.NewFlagSet("origin", flag.ExitOnError)
	addr := fs.String("addr", "127.0.0.1:0", "")
	user := fs.String("user", "", "")
	password := fs.String("password", "", "")
	files := fs.String("http", "", "")
	dir := fs.String("files", "", "")
	web := fs.String("replica", "", "")
	live := fs.String("live", "", "")
	radio := fs.String("radio", "", "")
	lag := fs.Duration("lag", 0, "")
	window := fs.Int64("window", replicaWindow, "")
	fs.Parse(os.Args[1:]) //nolint:errcheck // exits
	if *web != "" {
		go (&replica{lag: *lag, window: *window}).serve(*web) //nolint:errcheck // who asks it finds out
	}
	if *radio != "" {
		go http.ListenAndServe(*radio, http.HandlerFunc(playSilence)) //nolint:errcheck,gosec // likewise
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	opt := origintest.Options{Addr: *addr, HTTP: *files, User: *user, Password: *password, Log: zap.NewNop()}
	if *live != "" {
		opt.Live = strings.Split(*live, ",")
	}
	if *dir != "" {
		opt.Files = os.DirFS(*dir)
	}
	o, err := origintest.New(opt)
	if err == nil {
		err = o.Run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// playSilence is a radio station with nothing to say, in MP3 of 128 kbit/s. Whoever wants to know hears each second how long
// it has been silent.
func playSilence(w http.ResponseWriter, r *http.Request) {
	frame := append([]byte{0xff, 0xfb, 0x90, 0xc4}, make([]byte, 413)...)
	w.Header().Set("Content-Type", "audio/mpeg")
	w.Header().Set("Icy-Name", "Silence")
	const second = 38 // frames
	titles := r.Header.Get("Icy-Metadata") == "1"
	if titles {
		w.Header().Set("Icy-Metaint", strconv.Itoa(second*len(frame)))
	}
	tick := time.NewTicker(26 * time.Millisecond)
	defer tick.Stop()
	for n := 1; r.Context().Err() == nil; n++ {
		w.Write(frame) //nolint:errcheck // the listener may have gone
		if titles && n%second == 0 {
			title := make([]byte, 1+32)
			title[0] = 2
			copy(title[1:], fmt.Sprintf("StreamTitle='Silence %d';", n/second))
			w.Write(title) //nolint:errcheck // likewise
		}
		if n > 100 { // these come at once
			w.(http.Flusher).Flush() //nolint:errcheck // likewise
			<-tick.C
		}
	}
}

// crowdMain is many viewers of one stream, as a process, until it is interrupted. It tells how many
// played to the end (alive) or were closed by the server, what they lost, and how many got more
// packets when they were told to go.
func crowdMain() {
	fs := flag.NewFlagSet("crowd", flag.ExitOnError)
	url := fs.String("url", "", "")
	n := fs.Int("n", 1, "")
	fs.Parse(os.Args[1:]) //nolint:errcheck // exits
	told, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	members := make([]member, *n)
	var wg sync.WaitGroup
	for i := range members {
		wg.Go(func() { members[i].watch(told, *url) })
	}
	wg.Wait()
	report := map[string]float64{"alive": 0, "closed": 0, "lost": 0, "at_the_end": 0}
	for _, m := range members {
		report["lost"] += float64(m.stats.Lost)
		if m.more {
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

// A member of the crowd.
type member struct {
	stats viewer.Stats
	more  bool // packets came after it was told to go
	err   error
}

func (m *member) watch(told context.Context, url string) {
	defer func() {
		if errors.Is(m.err, viewer.ErrBye) && strings.Contains(url, "/vod/") {
			m.more, m.err = true, nil // it has seen all that is stored
		}
	}()
	packet := make(chan struct{}, 1)
	v, err := viewer.Open(context.Background(), viewer.Options{URL: url, Timeout: proxytest.Patience, OnPacket: func(int, []byte) {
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
	case <-told.Done():
	}
	m.stats = v.Stats()
	for range 2 { // the first one may have come before
		select {
		case <-packet:
			m.more = true
		case m.err = <-done:
			return
		case <-time.After(proxytest.Patience):
			m.more = false
		}
	}
	leave()
	m.err = <-done
}

// sendSignal sends a signal to the background processes of a command: signal TERM
// weir. (kill knows KILL and INT only.)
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

// await waits until something is so:
//
//	await tcp ADDR              somebody listens
//	await refused ADDR          nobody does any more
//	await http URL STATUS TEXT  an answer of that status holds TEXT
//	await certificate ADDR NAME  the certificate of NAME is shown there
//	await metric ADMIN NAME N   it is N or more
func await(ts *testscript.TestScript, neg bool, args []string) {
	var so func() (bool, string)
	switch {
	case neg:
		ts.Fatalf("await cannot be negated")
	case len(args) == 2 && args[0] == "tcp":
		so = func() (bool, string) { err := dial(args[1]); return err == nil, fmt.Sprint(err) }
	case len(args) == 2 && args[0] == "refused":
		so = func() (bool, string) { err := dial(args[1]); return err != nil, fmt.Sprint(err) }
	case len(args) == 3 && args[0] == "certificate":
		so = func() (bool, string) { return shows(args[1], args[2]) }
	case len(args) == 4 && args[0] == "http":
		so = func() (bool, string) { return holds(args[1], args[2], args[3]) }
	case len(args) == 4 && args[0] == "metric":
		least, err := strconv.ParseFloat(args[3], 64)
		ts.Check(err)
		so = func() (bool, string) {
			n, err := metric(args[1], args[2])
			return err == nil && n >= least, fmt.Sprint(n, err)
		}
	default:
		ts.Fatalf("usage: await tcp|refused addr, await certificate addr name, await http url status text, await metric admin name number")
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	last := ""
	for deadline := time.Now().Add(proxytest.Patience); time.Now().Before(deadline); <-tick.C {
		ok, is := so()
		if ok {
			return
		}
		last = is
	}
	ts.Fatalf("await %s: last was %s", strings.Join(args, " "), last)
}

func dial(addr string) error {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err == nil {
		c.Close()
	}
	return err
}

// get prints what an HTTP GET answers: get [-u USER:PASSWORD] URL.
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

// metric is one of a node's.
func metric(admin, name string) (float64, error) {
	res, err := http.Get("http://" + admin + "/metrics")
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if n, ok := strings.CutPrefix(lines.Text(), name+" "); ok {
			return strconv.ParseFloat(n, 64)
		}
	}
	return 0, fmt.Errorf("no %s", name)
}

func holds(url, status, text string) (bool, string) {
	res, err := http.Get(url)
	if err != nil {
		return false, err.Error()
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		return false, err.Error()
	}
	return fmt.Sprint(res.StatusCode) == status && strings.Contains(string(b), text), fmt.Sprintf("%d %s", res.StatusCode, b)
}

// rtsp sends one request and checks the status code: rtsp METHOD URL CODE.
func rtsp(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 3 {
		ts.Fatalf("usage: rtsp method url code")
	}
	host, _, _ := strings.Cut(strings.TrimPrefix(args[1], "rtsp://"), "/")
	c, err := net.Dial("tcp", host)
	ts.Check(err)
	defer c.Close()
	c.SetDeadline(time.Now().Add(proxytest.Patience)) //nolint:errcheck // the read says it
	fmt.Fprintf(c, "%s %s RTSP/1.0\r\nCSeq: 5\r\n\r\n", args[0], args[1])
	m, err := wire.NewReader(bufio.NewReader(c)).Next()
	ts.Check(err)
	res, ok := m.(*wire.Response)
	if !ok || (fmt.Sprint(res.Code) == args[2]) == neg {
		ts.Fatalf("%s %s: %+v, want %s", args[0], args[1], m, args[2])
	}
	fmt.Fprintf(ts.Stdout(), "%d %s %v\n", res.Code, res.Phrase, res.Header)
}
