//go:build e2e

package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/cmd/weir/internal/command/agent"
	"weir/cmd/weir/internal/command/cmdline"
	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	sidecar "weir/passthrough/agent"
	"weir/proxy"
	"weir/proxy/proxytest"
)

var update = flag.Bool("update", false, "TestGeneratedPages, TestNotice: write the files")

// TestGeneratedPages checks that the generated pages in docs are up to date. With -update, it rewrites them.
func TestGeneratedPages(t *testing.T) {
	for name, page := range map[string]string{
		"flags.md": flagsPage(), "metrics.md": metricsPage(t), "status-codes.md": codesPage(),
	} {
		file := filepath.Join("..", "..", "docs", "reference", name)
		if *update {
			proxytest.Must(t, os.WriteFile(file, []byte(page), 0o644))
		}
		old, err := os.ReadFile(file)
		if err != nil || string(old) != page {
			t.Errorf("%s is out of date (%v): run make docs", file, err)
		}
	}
}

// markdownCell escapes text for a Markdown table cell.
func markdownCell(text string) string {
	return strings.NewReplacer("|", `\|`, "*", `\*`, "_", `\_`, "<", `\<`).Replace(text)
}

func markdownCode(text string) string {
	if text == "" {
		return ""
	}
	return "`" + strings.ReplaceAll(text, "|", `\|`) + "`"
}

func flagsPage() string {
	var b strings.Builder
	fmt.Fprint(&b, "# Flags\n\nMost setups need only a few of these:\n\n```text\n"+cmdline.CommonFlags+"```\n\n"+
		"Every flag can also be set in the environment or in a [configuration file](configuration.md).\n"+
		"`weir help NAME` explains one flag, group or command.\n")
	flags := edge.NewConfig("weir").Flags
	for _, g := range cmdline.FlagGroups {
		var of []*flag.Flag
		flags.VisitAll(func(f *flag.Flag) {
			if g.Has(f.Name) {
				of = append(of, f)
			}
		})
		flagTable(&b, g.Title, of)
	}
	var own []*flag.Flag
	agent.NewConfig().Flags.VisitAll(func(f *flag.Flag) {
		if same := flags.Lookup(f.Name); same == nil || same.Usage != f.Usage {
			own = append(own, f)
		}
	})
	flagTable(&b, "weir agent", own)
	fmt.Fprint(&b, "\nThe agent also takes `-config`, `-admin` (default `127.0.0.1:9091`) and the `-cluster.*` "+
		"flags.\nFor other commands, run `weir COMMAND -h`.\n")
	return b.String()
}

func flagTable(b *strings.Builder, title string, all []*flag.Flag) {
	fmt.Fprintf(b, "\n## %s\n\n| Flag | Default | Meaning |\n|---|---|---|\n", title)
	for _, f := range all {
		fmt.Fprintf(b, "| `-%s` | %s | %s |\n", f.Name, markdownCode(strings.ReplaceAll(f.DefValue, ",", ", ")),
			markdownCell(f.Usage))
	}
}

var descPattern = regexp.MustCompile(
	`fqName: "([^"]+)", help: "((?:[^"\\]|\\.)*)",(?: unit: "[^"]*",)? ` +
		`constLabels: \{([^}]*)\}, variableLabels: \{([^}]*)\}`)

// constLabelPattern matches a constant label and its value in a metric's description.
var constLabelPattern = regexp.MustCompile(`(\w+)="[^"]*"`)

// metricsPage lists the metrics of an agent, and of an edge with every feature enabled.
func metricsPage(t *testing.T) string {
	dir := t.TempDir()
	proxytest.Must(t, harness.WriteKeyPair(dir, "edge"))
	n := harness.StartNode(t, "-origin", "rtsp://127.0.0.1:1", "-origin", "http://127.0.0.1:1", "-cluster.listen",
		"127.0.0.1:0", "-cache.dir", t.TempDir(), "-cache.disk", "64MiB", "-timeshift.dir", t.TempDir(),
		"-rtsps", "127.0.0.1:0", "-tls.cert", filepath.Join(dir, "cert.pem"), "-tls.key",
		filepath.Join(dir, "key.pem"), "-proxy-protocol", "10.0.0.5", "-webrtc", "127.0.0.1:0",
		"-http", "127.0.0.1:0")
	c := agent.NewConfig()
	proxytest.Must(t, c.Parse([]string{"-rtsp", "127.0.0.1:1"}))
	_, err := sidecar.New(*c.Origin, proxy.Alone, n.Metrics, zap.NewNop())
	proxytest.Must(t, err)
	all := make(chan *prometheus.Desc, 1000)
	n.Metrics.Describe(all)
	close(all)
	var rows []string
	for d := range all {
		m := descPattern.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("a description reads %s", d)
		}
		if m[3] != "" {
			m[4] = strings.TrimSuffix(constLabelPattern.ReplaceAllString(m[3], "$1")+","+m[4], ",")
		}
		if strings.HasPrefix(m[1], "weir_") {
			rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |\n", m[1], strings.ReplaceAll(m[4], ",", ", "),
				markdownCell(strings.ReplaceAll(m[2], `\"`, `"`))))
		}
	}
	slices.Sort(rows)
	return "# Metrics\n\n```sh\ncurl http://127.0.0.1:9090/metrics\n```\n\n" +
		"Metrics are in the Prometheus format, and include the standard Go and process metrics. Names that end in " +
		"`_total` are\ncounters. `_first_byte_seconds`, `_wait_seconds` and the figures from " +
		"RTCP receiver reports are " +
		"histograms.\n" +
		"An agent serves `weir_passthrough_agent_*` on its own admin address, " +
		"`127.0.0.1:9091`.\n\n" +
		"| Metric | Labels | Meaning |\n|---|---|---|\n" + strings.Join(slices.Compact(rows), "")
}

func codesPage() string {
	var b strings.Builder
	fmt.Fprint(&b, "# Status codes\n\n```sh\ncurl -s http://127.0.0.1:9090/metrics | grep refused      # refusals "+
		"by reason\n```\n\n"+
		"Players show the phrase; metrics and `/status.json` use the reason. If a retry can succeed, the response "+
		"has\n`Retry-After`, and an RTSP connection stays open. Weir also returns 415 if an HTTP output supports "+
		"none of a stream's\ncodecs, and passes on the errors of origins. See [Troubleshooting](troubleshooting.md) "+
		"for remedies.\n\n| Reason | RTSP | HTTP | Phrase | Meaning |\n|---|---|---|---|---|\n")
	for _, r := range proxy.Reasons() {
		refusal := &proxy.Refusal{Reason: r}
		rtsp, phrase := refusal.RTSP()
		http, _ := refusal.HTTP()
		fmt.Fprintf(&b, "| `%s` | %d | %d | %s | %s |\n", r, rtsp, http, phrase, markdownCell(r.Description()))
	}
	return b.String()
}
