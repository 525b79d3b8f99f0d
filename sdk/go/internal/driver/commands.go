package main

import (
	"context"

	quorate "quorate/sdk/go"
)

var commands = map[string]func(*call) error{
	"close": func(c *call) error {
		ctx, cancel := c.drainContext()
		defer cancel()
		_ = c.q.Shutdown(ctx) // closes even if the drain times out
		return c.reply(nil, "closed", nil)
	},
	"request": func(c *call) error {
		response, err := c.q.Request(c.ctx, c.Method, c.Path, c.Body, nil)
		if err != nil {
			return err
		}
		var body any
		if len(response.Body) > 0 {
			err = response.Decode(&body)
		}
		return c.reply(err, "response", fields{"status": response.Status, "body": body})
	},
	"events": func(c *call) error {
		return emitEach(c, "event", c.q.Events(c.ctx, c.Path), func(event quorate.Event) fields {
			return fields{"event": event.Name, "body": event.Data}
		})
	},

	"start_member": (*call).startMember,
	"member":       (*call).actOnMember,

	"lock": func(c *call) error {
		return c.hold(c.q.Lock(c.ctx, c.Name, c.lockOptions()...))
	},
	"try_lock": func(c *call) error {
		held, ok, err := c.q.TryLock(c.ctx, c.Name)
		if !ok {
			return c.reply(err, "busy", nil)
		}
		return c.hold(held, nil)
	},
	"lock_jobs": func(c *call) error {
		go func() {
			ctx := c.ctx
			for range c.Jobs {
				held, err := c.q.Lock(ctx, c.Name)
				if c.emitError(c.hold(held, err)); err != nil {
					return
				}
				// The next job inherits the values from this job's context.
				ctx = context.WithoutCancel(held.Context())
			}
		}()
		return nil
	},
	"locks": func(c *call) error {
		held, err := c.q.Locks(c.ctx, c.Names, c.lockOptions()...)
		if err != nil {
			return err
		}
		return c.keep(held, fields{"tokens": held.Tokens()})
	},
	"rw_lock": func(c *call) error {
		if c.Mode == "read" {
			return c.hold(c.q.RWLock(c.Name).Read(c.ctx, c.lockOptions()...))
		}
		return c.hold(c.q.RWLock(c.Name).Write(c.ctx, c.lockOptions()...))
	},
	"semaphore": func(c *call) error {
		return c.hold(c.q.Semaphore(c.Name, c.Limit).Acquire(c.ctx, max(c.Permits, 1), c.lockOptions()...))
	},
	"elect": func(c *call) error {
		return c.hold(c.q.Election(c.Name).Campaign(c.ctx, c.Value.(string), c.waits()...))
	},
	"run_election": func(c *call) error {
		return c.q.Election(c.Name).Run(c.ctx, c.Value.(string), func(ctx context.Context, term quorate.Held) error {
			c.emit("leading", fields{"token": term.Token()})
			<-ctx.Done()
			if c.Stubborn {
				c.workOn()
			}
			return c.reply(nil, "deposed", nil)
		}, c.runOptions()...)
	},
	"leader": func(c *call) error {
		leader, err := c.q.Election(c.Name).Leader(c.ctx)
		return c.reply(err, "leader", leaderFields(leader))
	},
	"observe": func(c *call) error {
		return emitEach(c, "leader", c.q.Election(c.Name).Observe(c.ctx), leaderFields)
	},
	"join": func(c *call) error {
		membership, err := c.q.Group(c.Name).Join(c.ctx, c.Value.(string))
		c.membership = membership
		return c.reply(err, "joined", nil)
	},
	"members": func(c *call) error {
		members, err := c.q.Group(c.Name).Members(c.ctx)
		return c.reply(err, "members", memberFields(members))
	},
	"observe_group": func(c *call) error {
		return emitEach(c, "members", c.q.Group(c.Name).Observe(c.ctx), memberFields)
	},

	"barrier_arrive": func(c *call) error {
		return c.reply(c.barrier().Arrive(c.ctx, c.Party, c.Count), "done", nil)
	},
	"barrier_wait": func(c *call) error {
		var options []quorate.BarrierWaitOption
		if c.Round != nil {
			options = append(options, quorate.Round(*c.Round))
		}
		if c.Wait != nil {
			options = append(options, quorate.Wait(c.Wait.duration()))
		}
		return c.reply(c.barrier().Wait(c.ctx, options...), "passed", nil)
	},
	"barrier_arrive_and_wait": func(c *call) error {
		err := c.barrier().ArriveAndWait(c.ctx, c.Party, c.Count, *c.Round, c.Wait.duration())
		return c.reply(err, "passed", nil)
	},
	"barrier_abort": func(c *call) error {
		return c.reply(c.barrier().Abort(c.ctx, c.Reason), "done", nil)
	},
	"counter_set": func(c *call) error {
		return c.reply(c.q.Counter(c.Name).Set(c.ctx, int64(c.Value.(float64))), "done", nil)
	},
	"counter_add": func(c *call) error {
		value, err := c.q.Counter(c.Name).Add(c.ctx, c.By)
		return c.reply(err, "counter", fields{"value": value})
	},
	"counter_get": func(c *call) error {
		value, err := c.q.Counter(c.Name).Get(c.ctx)
		return c.reply(err, "counter", fields{"value": value})
	},

	"send": func(c *call) error {
		options := []quorate.SendOption{quorate.Delay(c.Delay.duration())}
		if c.IdempotencyKey != nil {
			options = append(options, quorate.IdempotencyKey(*c.IdempotencyKey))
		}
		_, err := c.q.Queue(c.Queue).Send(c.ctx, c.Data, options...)
		return c.reply(err, "sent", nil)
	},
	"work": func(c *call) error {
		worker, err := c.q.Queue(c.Queue).Work(c.handle, c.workOptions()...)
		c.worker = worker
		return c.reply(err, "working", nil)
	},
	"every": func(c *call) error {
		worker, err := c.q.Every(c.ctx, c.Name, c.Cron, c.handle, c.workOptions()...)
		c.worker = worker
		return c.reply(err, "working", nil)
	},

	"config": func(c *call) error {
		type shop struct{ PoolSize int }
		if c.Model == "table" {
			return watchConfig(c, table.fields)
		}
		if c.Model == true {
			return watchConfig(c, func(s shop) fields { return fields{"pool.size": s.PoolSize} })
		}
		return watchConfig(c, func(values fields) fields { return values })
	},
	"publish": func(c *call) error {
		options := []quorate.PublishOption{quorate.SecretKeys(c.Secret...)}
		if c.AllowExposed {
			options = append(options, quorate.AllowExposed())
		}
		version, err := c.q.Publish(c.ctx, c.Set, c.Values, options...)
		return c.reply(err, "published", fields{"version": version})
	},
	"kv_get": func(c *call) error {
		entry, err := c.q.KV().Get(c.ctx, c.Key)
		if entry == nil {
			return c.reply(err, "entry", fields{"data": nil})
		}
		return c.reply(err, "entry", fields{"data": entry.Value, "revision": entry.Revision})
	},
	"kv_put": func(c *call) error {
		var options []quorate.WriteOption
		if c.IfRevision != nil {
			options = append(options, quorate.IfRevision(*c.IfRevision))
		}
		if c.fence != nil {
			<-c.fence.done
			options = append(options, quorate.FencedBy((*c.fence.held.Load()).(quorate.Held)))
		}
		revision, err := c.q.KV().Put(c.ctx, c.Key, c.Data, options...)
		return c.reply(err, "written", fields{"revision": revision})
	},
	"kv_delete": func(c *call) error {
		return c.reply(c.q.KV().Delete(c.ctx, c.Key), "done", nil)
	},
	"kv_watch": func(c *call) error {
		return emitEach(c, "change", c.q.KV().Watch(c.ctx, c.Prefix), func(change quorate.Change) fields {
			return fields{"key": change.Key, "data": change.Value}
		})
	},
}
