package main

import (
	"context"

	"weir/cmd/weir/weircmd"
	"weir/proxy"
)

func main() {
	weircmd.Main("1.0-clock", map[string]proxy.ModeRegistrar{"clock": clockFlags, "block": blockFlags})
}

type base struct{ proxy.Handler } // the next mode

func (base) Run(ctx context.Context) error { <-ctx.Done(); return nil }
func (base) Ready() error                  { return nil }
func (base) Status() any                   { return nil }
