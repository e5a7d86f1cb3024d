package cmdline

import (
	"flag"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/proxy"
)

func withFlag(name string) proxy.ModeRegistrar {
	return func(fs *flag.FlagSet) proxy.ModeBuilder {
		fs.String(name, "", "a flag")
		return func(proxy.Env) (proxy.Mode, error) { return nil, nil }
	}
}

func TestInvalidCustomModes(t *testing.T) {
	if err := checkModes(cli.Modes{"my-clock2": withFlag("my-clock2.zone")}); err != nil {
		t.Errorf("a valid mode: %v", err)
	}
	for _, c := range []struct {
		name     string
		register proxy.ModeRegistrar
		want     string
	}{
		{"", withFlag("a"), "lowercase"},
		{"a,b", withFlag("a"), "lowercase"},
		{"cache", withFlag("cache.x"), "built-in"},
		{"roster", withFlag("roster.x"), "built-in"},
		{"streams", withFlag("streams.x"), "built-in"},
		{"vod", withFlag("vod.memory"), "built-in"},
		{"clock", nil, "registrar is nil"},
		{"clock", func(*flag.FlagSet) proxy.ModeBuilder { return nil }, "no builder"},
		{"clock", withFlag("origin"), `-origin must begin with "clock."`},
	} {
		if err := checkModes(cli.Modes{c.name: c.register}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("mode %q: %v, want %q", c.name, err, c.want)
		}
	}
}
