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

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/agent"
	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// TestMain provides three commands to the scripts: "weir", which is the real main, "origin", which they can kill, and
// "crowd", which runs many viewers.
func TestMain(m *testing.M) {
	os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE")) //nolint:errcheck // or each exit takes a second
	// Most tests wait. The command line overrides this.
	flag.Set("test.parallel", "8") //nolint:errcheck // package testing declares it
	testscript.Main(m, map[string]func(){
		"weir":   main,
		"origin": harness.OriginMain,
		"crowd":  viewersMain,
	})
}

// TestScripts runs testdata/*.txtar. Each file covers one feature of the program.
func TestScripts(t *testing.T) { runScripts(t, "testdata") }

func runScripts(t *testing.T, dir string) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir:   dir,
		Setup: setUpScript,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"await": await, "signal": sendSignal, "rtsp": rtsp, "get": get, "jsonnum": jsonnum, "lines": countLines,
			"certify": writeCertificate, "h2": h2, "ask": httpRequest,
		},
	})
}

// setUpScript limits how many scripts run at once, and assigns addresses.
func setUpScript(env *testscript.Env) error {
	env.Defer(harness.AcquirePlayerSlot())
	env.Setenv("GORACE", os.Getenv("GORACE"))
	env.Setenv("XDG_STATE_HOME", env.WorkDir+"/xdg")
	return freePorts(env)
}

// freePorts sets $RTSP, $HTTP, $RTSPS, $HTTPS, $ADMIN, $ORIGIN, $GOSSIP and $UDP to unused addresses on $HOST. The port
// of $UDP is even.
func freePorts(env *testscript.Env) error {
	host := proxytest.Host()
	env.Setenv("HOST", host)
	env.Setenv("GOSSIP", host+harness.GossipPort) // fixed, because a free TCP port may be in use for UDP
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
	// The developer's WEIR_ variables must not reach the program.
	for _, kv := range env.Vars {
		if k, _, _ := strings.Cut(kv, "="); strings.HasPrefix(k, "WEIR_") {
			return fmt.Errorf("%s is set", k)
		}
	}
	return nil
}

// Versions of gortsplib v4 after v4.16.2 are empty modules.
func TestGortsplibIsPinned(t *testing.T) {
	b, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(b), "github.com/bluenviron/gortsplib/v4 v4.16.2\n") {
		t.Error("go.mod does not pin gortsplib v4.16.2")
	}
}

// Every flag has a help text. It has no final period, because the default is appended to it.
func TestEdgeFlagHelpStyle(t *testing.T) {
	edge.NewConfig("weir").Flags.VisitAll(func(f *flag.Flag) {
		if len(f.Usage) < 20 || strings.HasSuffix(f.Usage, ".") {
			t.Errorf("-%s: %q", f.Name, f.Usage)
		}
	})
}

// The file parser recognizes repeatable flags by their help, and comma-separated ones by cli.CommaListFlags. Both must
// be complete.
func TestRepeatableFlagsAreMarked(t *testing.T) {
	see := func(f *flag.Flag) {
		if reflect.Indirect(reflect.ValueOf(f.Value)).Kind() == reflect.Slice && !cli.IsRepeatable(f) &&
			!slices.Contains(cli.CommaListFlags, f.Name) {
			t.Errorf("the help of -%s lacks the word repeatable", f.Name)
		}
		if separator := strings.Contains(f.Usage, "between commas") || strings.Contains(f.DefValue, ","); separator &&
			!cli.IsRepeatable(f) && !slices.Contains(cli.CommaListFlags, f.Name) {
			t.Errorf("-%s is comma-separated, but missing from cli.CommaListFlags", f.Name)
		}
	}
	edge.NewConfig("weir").Flags.VisitAll(see)
	agent.NewConfig().Flags.VisitAll(see)
	for _, name := range cli.CommaListFlags {
		if edge.NewConfig("weir").Flags.Lookup(name) == nil {
			t.Errorf("unknown flag -%s", name)
		}
	}
}

// Every flag has a help text without a final period.
func TestAgentFlagHelpStyle(t *testing.T) {
	agent.NewConfig().Flags.VisitAll(func(f *flag.Flag) {
		if len(f.Usage) < 20 && f.Name != "log.level" || strings.HasSuffix(f.Usage, ".") {
			t.Errorf("-%s: %q", f.Name, f.Usage)
		}
	})
}
