package ctl

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cmd/weir/internal/cli"
)

// A viewerList is the output of weir viewers -json.
type viewerList struct {
	Viewers []listedViewer `json:"viewers"`
	Total   int            `json:"total"`
	More    bool           `json:"more"`

	Unreachable []string `json:"unreachable,omitempty"` // edges that have not responded, with -all
}

// A listedViewer is one entry of a viewerList.
type listedViewer struct {
	ID       string    `json:"id"`
	Address  string    `json:"address"`
	User     string    `json:"user,omitempty"`
	Path     string    `json:"path"`
	Protocol string    `json:"protocol"`
	Since    time.Time `json:"since"`
	Bytes    int64     `json:"sent_bytes"`
	TokenID  string    `json:"token_id,omitempty"`
}

// A viewersCommand is one run of weir viewers.
type viewersCommand struct {
	*listCommand
	kick, ban, unban    string
	path, user, address string
	limit               int
	all                 bool
	duration            time.Duration
}

// ViewersCommand runs weir viewers, which lists, kicks and bans viewers.
func ViewersCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir viewers", flag.ContinueOnError)
	v := &viewersCommand{listCommand: newListCommand(fs, in)}
	fs.StringVar(&v.kick, "kick", "",
		"disconnect the viewer with this `ID`, and block it from that stream for a minute or -for")
	fs.StringVar(&v.ban, "ban", "",
		"disconnect all viewers from this `address` or CIDR prefix, and block them for a day or -for")
	fs.StringVar(&v.unban, "unban", "", "lift the ban on an `address` or CIDR prefix")
	fs.DurationVar(&v.duration, "for", 0, "duration of -kick or -ban, such as 90s or 24h")
	fs.StringVar(&v.path, "path", "", "list only viewers of this `path` or below it")
	fs.StringVar(&v.user, "user", "", "list only viewers with this user `name`")
	fs.StringVar(&v.address, "address", "", "list only viewers from this `address` or CIDR prefix")
	fs.IntVar(&v.limit, "limit", 100, "maximum number of rows, up to 10000")
	fs.BoolVar(&v.all, "all", false, "list, kick or ban on all edges of the cluster")
	if err := v.parse(fs,
		"Lists the viewers of a running edge, the newest first. It can also kick viewers and ban addresses:\n\n"+
			"  weir viewers -path /live -watch\n  weir viewers -ban 192.0.2.0/24 -for 2h"); err != nil {
		return err
	}
	switch {
	case v.kick != "":
		return v.modify(ctx, http.MethodDelete, "viewers/"+v.kick, "viewer "+v.kick+" kicked")
	case v.ban != "":
		return v.modify(ctx, http.MethodPut, "bans/"+v.ban, v.ban+" banned")
	case v.unban != "":
		return v.modify(ctx, http.MethodDelete, "bans/"+v.unban, v.unban+" unbanned")
	}
	return v.show(ctx, v.fetch)
}

// modify sends a kick, ban or unban request, and prints done if it succeeds.
func (v *viewersCommand) modify(ctx context.Context, method, path, done string) error {
	query := v.scope()
	if v.duration != 0 {
		query.Set("for", v.duration.String())
	}
	return v.apply(ctx, adminRequest{method: method, path: "api/v1/" + path, query: query}, nil, done)
}

// scope returns the query that limits a request to one edge, unless -all is set.
func (v *viewersCommand) scope() url.Values {
	if v.all {
		return url.Values{}
	}
	return url.Values{"scope": {"node"}}
}

func (v *viewersCommand) fetch(ctx context.Context) (any, *cli.TextTable, error) {
	query := v.scope()
	query.Set("limit", strconv.Itoa(v.limit))
	for name, value := range map[string]string{"path": v.path, "user": v.user, "address": v.address} {
		if value != "" {
			query.Set(name, value)
		}
	}
	l, err := v.list(ctx, query)
	if err != nil {
		return nil, nil, err
	}
	t := &cli.TextTable{Header: []string{"ID", "ADDRESS", "USER", "PATH", "PROTOCOL", "AGE", "SENT"}, TruncateColumn: 3}
	for _, w := range l.Viewers {
		t.Rows = append(t.Rows, []string{
			w.ID, w.Address, cmp.Or(w.User, "-"), w.Path, w.Protocol, cli.FormatAge(time.Since(w.Since)),
			cli.FormatBytes(float64(w.Bytes)),
		})
	}
	if slices.ContainsFunc(l.Viewers, func(w listedViewer) bool { return w.TokenID != "" }) {
		t.Header = append(t.Header, "TOKEN")
		for i, w := range l.Viewers {
			t.Rows[i] = append(t.Rows[i], cmp.Or(w.TokenID, "-"))
		}
	}
	t.Footer = cli.Plural(l.Total, "viewer")
	if l.More {
		t.Footer += fmt.Sprintf(", of which the newest %d are listed", len(l.Viewers))
	}
	if len(l.Unreachable) > 0 {
		t.Footer += "; no response from " + strings.Join(l.Unreachable, ", ")
	}
	return l, t, nil
}

// list requests the viewers of one edge, or with -all those of the cluster.
func (v *viewersCommand) list(ctx context.Context, query url.Values) (l viewerList, err error) {
	query.Set("publishers", "false")
	var page struct {
		viewerList
		Items []listedViewer
	}
	err = v.do(ctx, adminRequest{method: http.MethodGet, path: "api/v1/viewers", query: query}, &page)
	page.Viewers, page.More = page.Items, page.Total > len(page.Items)
	if !v.all {
		for i, w := range page.Viewers {
			page.Viewers[i].ID, _, _ = strings.Cut(w.ID, "@") // without the name of the edge
		}
	}
	return page.viewerList, err
}
