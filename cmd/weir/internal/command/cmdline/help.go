package cmdline

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/edge"
	"weir/splitter"
)

const overviewUsage = `Usage: weir [flags]      run an edge: weir -source /cam=rtsp://10.0.0.1/stream1
       weir COMMAND [flags]
`

// CommonFlags lists the flags that most users need. It opens weir -h and the flag reference.
const CommonFlags = `Inputs   -m3u /tv=URL               an IPTV channel list
         -origin URL                an RTSP, RTMP or HTTP server; repeatable
         -publish /live/            let encoders publish below this path
         -source /cam=URL           a camera or another live stream
         -vod /vod=./videos         video files, as HLS, DASH and RTSP
Outputs  -abr /cam=/cam-hd,/cam-sd  adaptive bit rate from several streams
         -push /live/show=URL       send a stream to a platform or server
         -timeshift /tv/=2h         pause and rewind; needs -timeshift.dir DIR
Ports    -admin 127.0.0.1:9090      dashboard, admin API and metrics
         -http :8080, -rtsp :8554   on by default
         -https :443                with -tls.acme NAME, or -tls.cert, -tls.key
         -rtmp :1935, -srt :8890    off by default
         -webrtc :8189              off by default
Access   -admission.keys FILE       keys for signed URLs and publishing keys
         -admission.users FILE      user names and passwords
         -admission.max-viewers N   refuse further viewers
Cache    -cache.dir DIR             a disk cache, with -cache.disk SIZE
         -cache.memory 512MiB       size of the memory cache
Cluster  -cluster.join HOST         another edge
         -cluster.key-file FILE     the cluster's shared secret
         -cluster.listen :7946      gossip address
Config   -config FILE               flags in YAML; or set WEIR_SOURCE etc.
         -mode cache                default: splitter,cache,passthrough
Health   for load balancers; keeps an edge that is full or has no origin:
  http://HOST:8080/.well-known/weir/readyz?exclude=overload&exclude=passthrough
`

// overview returns the output of weir -h.
func overview(custom cli.Modes) string {
	text := overviewUsage + "\n" + CommonFlags
	for _, g := range customGroups(custom) {
		text += fmt.Sprintf("Custom   %-26s see weir -h %s\n", "-mode "+g.Name, g.Name)
	}
	text += "\nCommands:\n"
	for _, name := range slices.Sorted(maps.Keys(commands())) {
		text += fmt.Sprintf("  %-12s%s\n", name, commands()[name].summary)
	}
	return text + "\nweir -h all lists every flag, and weir -h cache those of one group.\n"
}

// A FlagGroup is a section of the help. A flag belongs to it if the part of its name before the first dot is in
// Prefixes.
type FlagGroup struct {
	Name, Title string
	Prefixes    []string
}

// FlagGroups lists the sections of the help.
var FlagGroups = []FlagGroup{
	{"splitter", "Live streams and VOD", []string{
		"splitter", "abr", "channel", "ffmpeg", "gop-cache", "m3u", "publish", "push", "source", "source-file",
		"timeshift", "udpxy", "vod",
	}},
	{"front", "Listeners and TLS", append(listenerNames(),
		"front", "idle-timeout", "proxy-protocol", "request-timeout", "tls", "trusted-proxies")},
	{"origin", "Origins", []string{"origin"}},
	{"passthrough", "Passthrough (reverse proxy)", []string{"passthrough"}},
	{"cache", "HTTP cache and rules", []string{"cache", "rule"}},
	{"admission", "Access control and limits", []string{"admission"}},
	{"cluster", "Cluster", []string{"cluster"}},
	{"node", "Configuration, admin API and logging", []string{"mode", "config", "admin", "log", "drain", "version"}},
}

func listenerNames() []string {
	names := []string{"rtsp", "rtsps", "http", "https"}
	for _, l := range splitter.Listeners() {
		names = append(names, l.Name)
	}
	return names
}

// Has reports whether the flag belongs to g.
func (g FlagGroup) Has(flag string) bool {
	first, _, _ := strings.Cut(flag, ".")
	return slices.Contains(g.Prefixes, first)
}

// helpCommand runs weir help, whose topic is a command, a flag group or a flag.
func helpCommand(ctx context.Context, in cli.CommandInvocation) error {
	topic := cli.HelpTopic(in.Args)
	if topic == "h" || topic == "help" {
		return cli.HelpRequestError{CommandHelp: cli.NewCommandHelp(flag.NewFlagSet("", flag.ContinueOnError),
			"weir help TOPIC", "Explains a command, a flag or a group of flags.")}
	}
	if cmd := commands()[topic].run; cmd != nil {
		in.Args = []string{"-h"}
		return cmd(ctx, in)
	}
	return cli.HelpRequestError{CommandHelp: edge.NewCustomConfig("weir", in.CustomModes).Help(), Topic: topic}
}

// printHelp prints a command's help. Weir without a subcommand has too many flags to list, so its help is printed one
// topic at a time.
func printHelp(w io.Writer, h cli.HelpRequestError, custom cli.Modes) error {
	if h.Synopsis == "weir [flags]" {
		return printTopic(w, h, custom)
	}
	fmt.Fprintf(w, "Usage: %s\n\n%s\n\n", h.Synopsis, strings.Join(h.Text, "\n\n"))
	printOptions(w, h.Options)
	if len(h.Options) > 0 {
		fmt.Fprintln(w,
			"Every flag can also be set in the environment (WEIR_ADMIN_TOKEN for -admin.token) or in the -config file.")
	}
	return nil
}

// printTopic prints the overview, all flags, one group or one flag.
func printTopic(w io.Writer, h cli.HelpRequestError, custom cli.Modes) error {
	if h.Topic == "" {
		_, err := io.WriteString(w, overview(custom))
		return err
	}
	isTopic := func(o cli.FlagHelp) bool { return o.Name == h.Topic }
	if i := slices.IndexFunc(h.Options, isTopic); i >= 0 && h.Topic != "origin" {
		printOptions(w, h.Options[i:i+1])
		return nil
	}
	groups := slices.Concat(FlagGroups, customGroups(custom))
	found := false
	for _, g := range groups {
		if h.Topic == "all" || h.Topic == g.Name || slices.Contains(g.Prefixes, h.Topic) {
			fmt.Fprintf(w, "%s\n\n", g.Title)
			printOptions(w, slices.DeleteFunc(slices.Clone(h.Options), func(o cli.FlagHelp) bool {
				return !g.Has(o.Name)
			}))
			found = true
		}
	}
	if found {
		return nil
	}
	known := slices.Collect(maps.Keys(commands()))
	for _, g := range groups {
		known = append(known, g.Name)
	}
	for _, o := range h.Options {
		known = append(known, o.Name)
	}
	return fmt.Errorf("unknown help topic %q%s (%w)", h.Topic, cli.DidYouMean(cli.Suggest(h.Topic, known)),
		cli.ErrUsage)
}

// printOptions prints the help of each flag, wrapped at 80 columns.
func printOptions(w io.Writer, options []cli.FlagHelp) {
	for _, o := range options {
		fmt.Fprintln(w, strings.TrimRight("  -"+o.Name+" "+o.Value, " "))
		fmt.Fprintln(w, cli.Wrap(o.Text, "        ", 80))
	}
}

// allHelp returns the help of weir without a subcommand, followed by that of each subcommand in name order.
func allHelp(custom cli.Modes) []cli.CommandHelp {
	all := []cli.CommandHelp{commandHelp("", edge.Serve, custom)}
	for _, name := range slices.Sorted(maps.Keys(commands())) {
		all = append(all, commandHelp(name, commands()[name].run, custom))
	}
	return all
}

func commandHelp(name string, c commandFunc, custom cli.Modes) cli.CommandHelp {
	help, _ := errors.AsType[cli.HelpRequestError](c(context.Background(), cli.CommandInvocation{
		Args: []string{"-h"}, Stdout: io.Discard, Stderr: io.Discard, CustomModes: custom,
	}))
	help.Command = name
	return help.CommandHelp
}
