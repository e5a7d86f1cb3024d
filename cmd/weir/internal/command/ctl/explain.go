package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
)

const explainText = `Says what a running edge would do with an HTTP, RTSP or RTMP URL, and why. No origin is contacted:

  weir explain '/vod/film/1.ts?device=tv'
  weir explain rtsp://edge/cam/door`

// ExplainCommand runs weir explain.
func ExplainCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir explain", flag.ContinueOnError)
	client := newAdminClient(fs)
	method := fs.String("method", http.MethodGet, "HTTP `method` of the request")
	referer := fs.String("referer", "", "`URL` of the page that sends the request")
	isJSON := fs.Bool("json", false, "print the admin API's JSON response")
	if err := cli.ParseCommand(fs, in, "[flags] URL", explainText); err != nil {
		return err
	}
	if fs.NArg() != 1 {
		return fmt.Errorf("usage: weir explain [flags] URL (%w)", cli.ErrUsage)
	}
	var e api.Explanation
	r := adminRequest{
		method: http.MethodGet, path: "api/v1/explain",
		query: url.Values{"url": {fs.Arg(0)}, "method": {*method}, "referer": {*referer}},
	}
	if err := client.do(ctx, r, &e); err != nil {
		return err
	}
	if *isJSON {
		return json.NewEncoder(in.Stdout).Encode(e)
	}
	printExplanation(in.Stdout, &e)
	return nil
}

func printExplanation(w io.Writer, e *api.Explanation) {
	line := func(label, text string) {
		if text != "" {
			fmt.Fprintf(w, "%-13s%s\n", label+":", strings.Map(cli.SanitizeRune, text))
		}
	}
	line("path", e.Path)
	line("mode", cmp.Or(e.Mode, "none")+" ("+e.Reason+")")
	line("stream", e.Stream)
	for _, r := range e.Rules {
		for _, option := range r.Options {
			line("rule", fmt.Sprintf("%s (%s; %s)", option, r.Path, r.Source))
		}
		for _, option := range r.Overridden {
			line("overridden", fmt.Sprintf("%s (%s; %s)", option, r.Path, r.Source))
		}
	}
	line("credentials", cmp.Or(strings.Join(e.Credentials, " or "), "none"))
	for _, name := range e.OriginChecks {
		line("credential", name+" (the origin checks it for each viewer)")
	}
	for _, name := range e.Unchecked {
		line("credential", name+" (no effect: no origin checks it for this URL)")
	}
	for _, o := range e.Origins {
		label := "origin"
		if o.IsBackup {
			label = "backup"
		}
		line(label, fmt.Sprintf("%s (%s; %s)", o.URL, o.Name, o.State))
	}
	line("cache key", e.CacheKey)
	line("unkeyed", strings.Join(e.Unkeyed, ", "))
	line("ignored", strings.Join(e.Ignored, ", "))
	for _, fact := range e.Learned {
		line("learned", fact)
	}
}
