package main

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"time"

	"weir/proxy"
)

func clockFlags(fs *flag.FlagSet) proxy.ModeBuilder {
	interval := fs.Duration("clock.interval", time.Second, "time between events")
	return func(env proxy.Env) (proxy.Mode, error) {
		if *interval <= 0 {
			return nil, errors.New("-clock.interval must be positive")
		}
		return &clock{base{env.Next}, env.Gate, *interval}, nil
	}
}

type clock struct {
	base
	gate     proxy.Admitter
	interval time.Duration
}

func (c *clock) CanServePath(path string) bool { return path == "/clock/events" }

func (c *clock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ticket, refused := proxy.AdmitHTTP(c.gate, w, r)
	if refused != nil {
		return
	}
	defer ticket.Close()
	w.Header().Set("Content-Type", "text/event-stream")
	for {
		n, _ := fmt.Fprintf(w, "data: %d\n\n", time.Now().UnixMilli())
		ticket.Sent(n)
		if http.NewResponseController(w).Flush() != nil || !proxy.Sleep(r.Context(), c.interval) {
			return
		}
	}
}
