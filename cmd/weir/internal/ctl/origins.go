package ctl

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/passthrough/origin"
)

// OriginsCommand runs weir origins, which lists an edge's origins and drains or resumes one.
func OriginsCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir origins", flag.ContinueOnError)
	b := newListCommand(fs, in)
	drain := fs.String("drain", "", "stop sending new viewers to the origin with this `name`, and move its live "+
		"streams to other origins where possible")
	resume := fs.String("resume", "", "put the origin with this `name` back into rotation")
	if err := b.parse(fs, "Lists the origins and sources of a running edge with their health. To drain one before "+
		"maintenance:\n\n  weir origins -drain 10.0.0.1:554"); err != nil {
		return err
	}
	method, name, done := http.MethodPut, *drain, "is draining"
	if *resume != "" {
		method, name, done = http.MethodDelete, *resume, "is back in rotation"
	}
	if name == "" {
		return b.show(ctx, b.fetchOrigins)
	}
	return b.apply(ctx, adminRequest{method: method, path: "origins/drain/" + name}, new(any), name+" "+done)
}

func (b *listCommand) fetchOrigins(ctx context.Context) (any, *cli.TextTable, error) {
	var s origin.Status
	if err := b.do(ctx, adminRequest{method: http.MethodGet, path: "origins/list"}, &s); err != nil {
		return nil, nil, err
	}
	t := &cli.TextTable{
		Header: []string{"ORIGIN", "SERVES", "STATE", "SESSIONS", "CONNECTS", "FAILED", "REASON"}, TruncateColumn: 6,
	}
	up := 0
	for _, o := range s.Origins {
		state, since := o.State, o.Since
		switch {
		case o.Trouble != "" && o.State == "up":
			state, since = "unhealthy", o.Worse
		case o.State == "up":
			up++
		}
		if o.Full && state == "up" {
			state = "full"
		}
		if o.Word != "" && o.Word != "ready" {
			state = o.Word
		}
		why := cmp.Or(o.Reason, troubleCauses[o.Trouble], o.Trouble)
		if why != "" && !since.IsZero() {
			why += ", for " + cli.FormatAge(time.Since(since))
		}
		if r := o.Recent; why == "" && r.Failures > 0 {
			why = fmt.Sprintf("%d of the last %d requests failed", r.Failures, r.Requests)
		}
		t.Rows = append(t.Rows, []string{o.Name, o.Scheme + " " + cmp.Or(o.Path, firstOf(o.Pools)), state,
			strconv.Itoa(o.Sessions),
			strconv.FormatUint(o.Dials, 10), strconv.FormatUint(o.Failures, 10), cmp.Or(why, "-")})
	}
	t.Footer = fmt.Sprintf("%s, %d up", cli.Plural(len(s.Origins), "origin"), up) + describeStreams(s.Origins)
	return s, t, nil
}

// maxListedStreams limits the streams that the table names for one origin. The JSON output has the others.
const maxListedStreams = 20

// describeStreams returns a line for each origin that serves streams.
func describeStreams(origins []origin.OriginStatus) string {
	var lines strings.Builder
	for _, o := range origins {
		if len(o.Streams) == 0 {
			continue
		}
		listed := o.Streams[:min(len(o.Streams), maxListedStreams)]
		paths := strings.Map(cli.SanitizeRune, strings.Join(listed, ", "))
		fmt.Fprintf(&lines, "\n%s://%s serves %s", o.Scheme, o.Name, paths)
		if more := len(o.Streams) - len(listed); more > 0 {
			fmt.Fprintf(&lines, " and %d more", more)
		}
	}
	return lines.String()
}

// firstOf returns the first path, followed by an ellipsis if there are more.
func firstOf(all []string) string {
	switch len(all) {
	case 0:
		return "/"
	case 1:
		return all[0]
	}
	return all[0] + " …"
}

// troubleCauses maps the values of an origin's "trouble" field in the admin API to the wording that the log uses.
var troubleCauses = map[string]string{
	"refuses the password":                   "authentication failed",
	"wants a password, and its URL has none": "credentials required",
	"has no such stream":                     "stream not found",
}
