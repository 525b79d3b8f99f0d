package main

import "time"

// table is the model for sdk/tests/bindings.json.
type table struct {
	PoolSize *int32 `json:",string"`
	Count    *int64
	Ratio    *float64
	Label    *string
	Debug    *bool
	Timeout  *time.Duration
	DB       *server
	Ups      []server                    `json:",omitempty"`
	Zones    map[string]server           `json:",omitempty"`
	Ports    []int32                     `json:",omitempty"`
	Limits   map[string]int32            `json:",omitempty"`
	Routes   map[string][]string         `json:",omitempty"`
	Groups   map[string]map[string]int32 `json:",omitempty"`
	Extra    any                         `json:",omitempty"`
}

type server struct {
	Host     string
	MaxConns *int32
	TLS      *struct{ CAFile *string }
}

func (t table) fields() fields {
	shown := fields{
		"pool_size": t.PoolSize, "ratio": t.Ratio, "debug": t.Debug,
		"db": t.DB, "ups": t.Ups, "zones": t.Zones, "ports": t.Ports,
		"count": t.Count, "label": t.Label, "limits": t.Limits,
		"routes": t.Routes, "groups": t.Groups, "extra": t.Extra,
	}
	if t.Timeout != nil {
		shown["timeout"] = float64(*t.Timeout) / float64(time.Millisecond)
	}
	return shown
}
