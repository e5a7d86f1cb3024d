package main

import (
	"flag"
	"fmt"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"weir/cmd/weir/internal/agent"
	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// TestMain lets scripts run the real main as the command "weir", an origin that
// they can kill as "origin", and many viewers as "crowd".
func TestMain(m *testing.M) {
	os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE")) //nolint:errcheck // else each command takes a second to end
	testscript.Main(m, map[string]func(){
		"weir":   main,
		"origin": harness.OriginMain,
		"crowd":  viewersMain,
	})
}

// TestScripts runs testdata/*.txtar, one file for each promise of the program.
func TestScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir:   "testdata",
		Setup: setUpScript,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"await": await, "signal": sendSignal, "rtsp": rtsp, "get": get, "jsonnum": jsonnum, "lines": countLines,
			"certify": writeCertificate, "h2": h2, "ask": httpRequest,
		},
	})
}

// setUp has a few scripts run at once: many would get too little of the machine.
func setUpScript(env *testscript.Env) error {
	env.Defer(harness.AcquirePlayerSlot())
	env.Setenv("GORACE", os.Getenv("GORACE"))
	return freePorts(env)
}

// freePorts gives scripts addresses on which nobody listens: $RTSP $HTTP $RTSPS
// $HTTPS $ADMIN $ORIGIN $GOSSIP and the even $UDP, all on $HOST.
func freePorts(env *testscript.Env) error {
	host := proxytest.Host()
	env.Setenv("HOST", host)
	env.Setenv("GOSSIP", host+harness.GossipPort) // one that is free for TCP may be taken for UDP
	for _, name := range []string{"RTSP", "HTTP", "RTSPS", "HTTPS", "ADMIN", "ORIGIN", "RTSP2", "HTTP2", "ADMIN2"} {
		l, err := net.Listen("tcp", host+":0")
		if err != nil {
			return err
		}
		defer l.Close()
		env.Setenv(name, l.Addr().String())
	}
	for _, name := range []string{"UDP", "UDP2"} {
		c, err := harness.EvenUDP(host)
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

// TestPinned holds the one version of gortsplib that has code: later ones of v4
// are empty.
func TestGortsplibIsPinned(t *testing.T) {
	b, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(b), "github.com/bluenviron/gortsplib/v4 v4.16.2\n") {
		t.Error("go.mod does not pin gortsplib v4.16.2")
	}
}

// TestFlagTexts: every flag says something, in the style of the others.
func TestEdgeFlagHelpStyle(t *testing.T) {
	edge.NewConfig("weir").Flags.VisitAll(func(f *flag.Flag) {
		if len(f.Usage) < 20 || strings.HasSuffix(f.Usage, ".") {
			t.Errorf("-%s: %q", f.Name, f.Usage)
		}
	})
}

// Each flag that collects values says so: that is how the file knows. Those that have them between commas are listed.
func TestRepeatableFlagsAreMarked(t *testing.T) {
	see := func(f *flag.Flag) {
		if reflect.Indirect(reflect.ValueOf(f.Value)).Kind() == reflect.Slice && !cli.IsRepeatable(f) && !slices.Contains(cli.CommaListFlags, f.Name) {
			t.Errorf("-%s does not say that it may be repeated", f.Name)
		}
		if separator := strings.Contains(f.Usage, "between commas") || strings.Contains(f.DefValue, ","); separator && !cli.IsRepeatable(f) && !slices.Contains(cli.CommaListFlags, f.Name) {
			t.Errorf("-%s has several values between commas, and is none of commaLists", f.Name)
		}
	}
	edge.NewConfig("weir").Flags.VisitAll(see)
	agent.NewConfig().Flags.VisitAll(see)
	for _, name := range cli.CommaListFlags {
		if edge.NewConfig("weir").Flags.Lookup(name) == nil {
			t.Errorf("there is no flag -%s", name)
		}
	}
}

// TestAgentFlagTexts: every flag says something, in the style of the others.
func TestAgentFlagHelpStyle(t *testing.T) {
	agent.NewConfig().Flags.VisitAll(func(f *flag.Flag) {
		if len(f.Usage) < 20 && f.Name != "log.level" || strings.HasSuffix(f.Usage, ".") {
			t.Errorf("-%s: %q", f.Name, f.Usage)
		}
	})
}
