package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"weir/proxy/proxytest"
)

// TestMain lets scripts run the real main as the command "weir", an origin that
// they can kill as "origin", and many viewers as "crowd".
func TestMain(m *testing.M) {
	os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE")) //nolint:errcheck // else each command takes a second to end
	testscript.Main(m, map[string]func(){
		"weir":   main,
		"origin": originMain,
		"crowd":  crowdMain,
	})
}

// TestScripts runs testdata/*.txtar, one file for each promise of the program.
func TestScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir:   "testdata",
		Setup: setUp,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"await": await, "signal": sendSignal, "rtsp": rtsp, "get": get, "jsonnum": jsonnum, "lines": lines,
			"certify": certify, "h2": h2, "ask": askFor,
		},
	})
}

// setUp has a few scripts run at once: many would get too little of the machine.
func setUp(env *testscript.Env) error {
	env.Defer(takeSeat())
	env.Setenv("GORACE", os.Getenv("GORACE"))
	return freePorts(env)
}

// Ports for edges on an address from proxytest.Host. The usual ones would not do: the demo, an edge or
// Prometheus may have those on all addresses of this machine.
const (
	rtspPort   = ":18554"
	httpPort   = ":18080"
	adminPort  = ":19090"
	gossipPort = ":17946"
)

// freePorts gives scripts addresses on which nobody listens: $RTSP $HTTP $RTSPS
// $HTTPS $ADMIN $ORIGIN $GOSSIP and the even $UDP, all on $HOST.
func freePorts(env *testscript.Env) error {
	host := proxytest.Host()
	env.Setenv("HOST", host)
	env.Setenv("GOSSIP", host+gossipPort) // one that is free for TCP may be taken for UDP
	for _, name := range []string{"RTSP", "HTTP", "RTSPS", "HTTPS", "ADMIN", "ORIGIN", "RTSP2", "HTTP2", "ADMIN2"} {
		l, err := net.Listen("tcp", host+":0")
		if err != nil {
			return err
		}
		defer l.Close()
		env.Setenv(name, l.Addr().String())
	}
	for _, name := range []string{"UDP", "UDP2"} {
		c, err := evenUDP(host)
		if err != nil {
			return err
		}
		defer c.Close()
		env.Setenv(name, c.LocalAddr().String())
	}
	// The program reads WEIR_…: nothing of the developer's shall leak in.
	for _, kv := range env.Vars {
		if k, _, _ := strings.Cut(kv, "="); strings.HasPrefix(k, "WEIR_") {
			return fmt.Errorf("%s is set", k)
		}
	}
	return nil
}

func evenUDP(host string) (net.PacketConn, error) {
	for {
		c, err := net.ListenPacket("udp", host+":0")
		if err != nil || c.LocalAddr().(*net.UDPAddr).Port%2 == 0 {
			return c, err
		}
		defer c.Close() // not before: the same one would come again
	}
}

// jsonnum compares a number of a JSON object: jsonnum FILE KEY >= 5.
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

// lines counts the lines of a file: lines FILE N.
func lines(ts *testscript.TestScript, neg bool, args []string) {
	n := strings.Count(ts.ReadFile(args[0]), "\n")
	if (fmt.Sprint(n) == args[1]) == neg {
		ts.Fatalf("%s has %d lines, want %s", args[0], n, args[1])
	}
}

// TestPinned holds the one version of gortsplib that has code: later ones of v4
// are empty.
func TestPinned(t *testing.T) {
	b, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(b), "github.com/bluenviron/gortsplib/v4 v4.16.2\n") {
		t.Error("go.mod does not pin gortsplib v4.16.2")
	}
}

// TestFlagTexts: every flag says something, in the style of the others.
func TestFlagTexts(t *testing.T) {
	newConfig("weir").fs.VisitAll(func(f *flag.Flag) {
		if len(f.Usage) < 20 || strings.HasSuffix(f.Usage, ".") {
			t.Errorf("-%s: %q", f.Name, f.Usage)
		}
	})
}
