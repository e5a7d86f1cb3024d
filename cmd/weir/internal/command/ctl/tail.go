package ctl

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

// reconnectInterval is how often weir tail tries to reach an edge that is restarting or being upgraded.
const reconnectInterval = time.Second

// A tailCommand is one run of weir tail.
type tailCommand struct {
	*listCommand
	path, client           string
	origin                 cli.Argument
	failed, errors, follow bool
}

// TailCommand runs weir tail, which follows the requests of an edge.
func TailCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir tail", flag.ContinueOnError)
	t := &tailCommand{listCommand: &listCommand{adminClient: newAdminClient(fs), in: in}}
	fs.StringVar(&t.path, "path", "", "show only requests whose path starts with this `prefix`")
	fs.StringVar(&t.client, "client", "", "show only requests from this `address` or CIDR prefix")
	fs.Var(&t.origin, "origin", "show only requests that went to the origin or peer with this `name`")
	fs.BoolVar(&t.failed, "failed", false, "show only requests that failed, or were refused at a limit")
	fs.BoolVar(&t.errors, "errors", false, "like -failed, but also show the clients' errors, such as 401 and 404")
	fs.BoolVar(&t.follow, "follow", true, "wait for new requests until Ctrl-C")
	fs.BoolVar(&t.json, "json", false, "print lines of JSON, as in the access log")
	if err := t.parse(fs, "Shows the latest failures of a running edge, and then each request or session as it ends. "+
		"It needs no -log.access:\n\n  weir tail -failed -path /live"); err != nil {
		return err
	}
	ctx, stop := cli.CancelOnSignal(ctx, in.Signals)
	defer stop()
	return t.run(ctx)
}

func (t *tailCommand) request() adminRequest {
	query := url.Values{
		"path": {t.path}, "client": {t.client}, "origin": {t.origin.String()}, "follow": {strconv.FormatBool(t.follow)},
	}
	if t.failed || t.errors {
		query["result"] = []string{string(outcome.Failed), string(outcome.Limited)}
	}
	if t.errors {
		query.Add("result", string(outcome.Rejected))
	}
	return adminRequest{
		method: http.MethodGet, path: "api/v1/requests", query: query,
	}
}

func (t *tailCommand) run(ctx context.Context) error {
	r := t.request()
	body, err := t.open(ctx, r)
	if err != nil {
		return err
	}
	r.query.Set("latest", "false")
	for body != nil {
		if err := t.print(body); err != nil || !t.follow || ctx.Err() != nil {
			return err
		}
		body = t.reconnect(ctx, r)
	}
	return nil
}

// reconnect repeats r until it succeeds. It returns nil if ctx is done first.
func (t *tailCommand) reconnect(ctx context.Context, r adminRequest) io.ReadCloser {
	fmt.Fprintln(t.in.Stderr, "lines are lost: the edge has stopped, or they were not read in time; reconnecting")
	for proxy.Sleep(ctx, reconnectInterval) {
		if body, err := t.open(ctx, r); err == nil {
			fmt.Fprintln(t.in.Stderr, "reconnected")
			return body
		}
	}
	return nil
}

// maxTailLine exceeds the longest record, in which all text is escaped.
const maxTailLine = 64 << 10

// print prints the complete lines of body until it ends, and closes it.
func (t *tailCommand) print(body io.ReadCloser) error {
	defer body.Close()
	lines := bufio.NewReaderSize(body, maxTailLine)
	for {
		text, err := lines.ReadSlice('\n')
		if err != nil {
			return nil
		}
		var line tailLine
		switch {
		case len(text) == 1: // a heartbeat
		case json.Unmarshal(text, &line) != nil:
			return errUnexpectedResponse
		case t.json:
			_, err = t.in.Stdout.Write(text)
		default:
			_, err = fmt.Fprintln(t.in.Stdout, strings.Map(cli.SanitizeRune, line.String()))
		}
		if err != nil {
			return err
		}
	}
}

// A tailLine is a record of the admin API, or its report of lost ones.
type tailLine struct {
	Lost int

	Time                                         time.Time
	Viewer, User, Protocol, Method, Path         string
	Cache, Reason, Detail, Origin, Peer, Referer string
	Status, Attempts                             int
	Bytes                                        float64

	Duration   float64 `json:"duration_s"`
	Upstream   float64 `json:"upstream_s"`
	ID         string  `json:"request_id"`
	UserAgent  string  `json:"user_agent"`
	IsFromPeer bool    `json:"from_peer"`
	IsStarved  bool    `json:"cmcd_bs"`
}

func (l *tailLine) String() string {
	if l.Lost > 0 {
		return cli.Plural(l.Lost, "line") + " lost, because this reader is too slow; narrow the filter"
	}
	text := fmt.Sprintf("%s %s %d %s %s %s %s %.3fs", l.Time.Local().Format(time.TimeOnly), l.Viewer, l.Status,
		l.Protocol, quoteWord(cmp.Or(l.Method, "-")), quoteWord(cmp.Or(l.Path, "-")),
		strings.ReplaceAll(cli.FormatBytes(l.Bytes), " ", ""), l.Duration)
	add := func(key, value string) {
		if value != "" {
			text += " " + key + "=" + quoteWord(value)
		}
	}
	add("reason", l.Reason)
	add("detail", l.Detail)
	add("cache", l.Cache)
	add("origin", l.Origin)
	add("peer", l.Peer)
	if l.Upstream > 0 {
		text += fmt.Sprintf(" upstream=%.3fs attempts=%d", l.Upstream, l.Attempts)
	}
	if l.IsFromPeer {
		text += " from-peer"
	}
	if l.IsStarved {
		text += " starved"
	}
	add("id", l.ID)
	add("user", l.User)
	add("referer", l.Referer)
	add("agent", l.UserAgent)
	return text
}

// quoteWord quotes text that could pass for several fields.
func quoteWord(s string) string {
	if strings.ContainsAny(s, ` "`) {
		return strconv.Quote(s)
	}
	return s
}
