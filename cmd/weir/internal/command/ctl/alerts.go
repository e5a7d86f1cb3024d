package ctl

import (
	"cmp"
	"context"
	"flag"
	"net/http"
	"net/url"
	"strings"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
)

// AlertsCommand runs weir alerts, which lists the problems of an edge.
func AlertsCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir alerts", flag.ContinueOnError)
	b := newListCommand(fs, in)
	if err := b.parse(fs, "Lists what is wrong at a running edge, as the dashboard does."); err != nil {
		return err
	}
	return b.show(ctx, func(ctx context.Context) (any, *cli.TextTable, error) {
		var page api.ListPage[api.Alert]
		r := adminRequest{method: http.MethodGet, path: "api/v1/alerts", query: url.Values{"limit": {"10000"}}}
		if err := b.do(ctx, r, &page); err != nil {
			return nil, nil, err
		}
		t := &cli.TextTable{
			Header: []string{"SUBJECT", "FOR", "PROBLEM"}, TruncateColumn: 2, Footer: cli.Plural(page.Total, "problem"),
		}
		for _, a := range page.Items {
			t.Rows = append(t.Rows, alertRow(a))
		}
		return page, t, nil
	})
}

func alertRow(a api.Alert) []string {
	age, problem := "-", strings.TrimSuffix(a.Message+": "+a.Error, ": ")
	if !a.Since.IsZero() {
		age = cli.FormatAge(time.Since(a.Since))
	}
	if a.Streams > 0 {
		problem = cli.Plural(a.Streams, "stream") + ": " + problem
	}
	return []string{cmp.Or(a.Server, a.Path, a.Origin, a.Edge, "this edge"), age, problem}
}
