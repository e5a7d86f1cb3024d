package edge

import (
	"context"
	"flag"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weir/cmd/weir/internal/cli"
)

// The sample configuration starts with examples of the structured forms, and the only setting that an edge needs.
const (
	configHeader = `# Weir configuration. Apply changes with: systemctl reload weir

# Cameras and other live sources, VOD libraries and pushes are maps from a path to a URL, or to
# options by name. Origins are a list. ${VARIABLE} and ${file:PATH} keep passwords out of them; add
# "expand: true" to use these in all other options too.
#
#   source:
#     /cam/yard: rtsp://10.0.0.2/stream1
#     /cam/door:
#       url: rtsp://admin:${CAM_PASSWORD}@10.0.0.1/stream1
#       name: Front door
#       always: true
#       transport: udp
#       backups:
#         - rtsp://10.0.0.9/door
#   vod:
#     /vod/*: http://10.0.0.7/videos/*.mp4
#   push:
#     /cam/door: {url: "udp://239.1.1.1:5004", ttl: 4}
#   origin:
#     - url: http://10.0.0.7
#       weight: 2

# The origin server. Uncommenting this one line is enough to run an edge.
#
`
	configExample = `#origin: rtsp://10.0.0.1:554

# All other options, with their defaults. The command line and the environment
# (WEIR_ADMIN_TOKEN for admin.token) override what is set here.
`
)

// configColumns is the width of comments in the sample configuration.
const configColumns = 97

// unlistedFlags are left out of the flag list in the sample configuration. -config and -version make no sense in a
// file, and -origin already appears at the top of the sample.
var unlistedFlags = []string{"config", "version", "origin"}

// ConfigCommand runs weir config, which prints a commented-out sample configuration or checks a file.
func ConfigCommand(_ context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir config", flag.ContinueOnError)
	file := fs.String("test", "",
		"check this configuration `file` and report each error with its line. A running edge is not affected")
	rest, err := cli.ParseOrHelp(fs, in, "weir config [-test FILE]", configText)
	switch {
	case err != nil:
		return err
	case len(rest) > 0:
		return fmt.Errorf("usage: weir config [-test FILE] (%w)", cli.ErrUsage)
	case *file != "":
		return testConfig(*file, in.CustomModes, in.Stderr)
	}
	_, err = io.WriteString(in.Stdout, CommentedConfig(NewCustomConfig("weir", in.CustomModes).Flags))
	return err
}

const configText = `Prints a sample configuration file with every option and its default, commented out.
With -test, checks a file:

  weir config > weir.yaml
  weir config -test weir.yaml`

// CommentedConfig returns a sample configuration file in which the flags of fs are commented out.
func CommentedConfig(fs *flag.FlagSet) string {
	var b strings.Builder
	_, origins := flag.UnquoteUsage(fs.Lookup("origin"))
	b.WriteString(configHeader + wrapComment(origins) + configExample)
	fs.VisitAll(func(f *flag.Flag) {
		if !slices.Contains(unlistedFlags, f.Name) {
			_, text := flag.UnquoteUsage(f)
			fmt.Fprintf(&b, "\n%s#%s: %s\n", wrapComment(text), f.Name, yamlValue(f, f.DefValue))
		}
	})
	return b.String()
}

// wrapComment wraps text into YAML comment lines.
func wrapComment(text string) string { return cli.Wrap(text, "# ", configColumns) }

// plainYAML matches values that need no quotes in YAML.
var plainYAML = regexp.MustCompile(`^[A-Za-z0-9/]([\w./,:%+-]*[\w/%])?$`)

func yamlValue(f *flag.Flag, value string) string {
	switch {
	case value == "" && (cli.IsRepeatable(f) || slices.Contains(cli.CommaListFlags, f.Name)):
		return "[]"
	case plainYAML.MatchString(value):
		return value
	}
	return strconv.Quote(value)
}
