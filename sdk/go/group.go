package quorate

import (
	"context"
	"iter"
	"net/http"
	"slices"
	"sync"
)

// Group keeps track of the clients that are currently running.
type Group remote

// Membership keeps a client in a [Group].
type Membership interface {
	// Leave removes the client from the group. It waits for up to a second and then finishes in the
	// background.
	Leave()
}

type membership func()

func (leave membership) Leave() { leave() }

// Group returns a handle to the named group.
func (c *Client) Group(name string) *Group { return &Group{c, resource{"groups", name}} }

// Join adds the client to the group, advertising a value such as its address. The client stays in
// the group until it leaves or shutdown starts, and automatically rejoins if it loses its session.
// ctx only applies to this call.
func (g *Group) Join(ctx context.Context, value string) (Membership, error) {
	session, err := g.register(ctx, value)
	if err != nil {
		return nil, err
	}
	staying, cancel := context.WithCancel(g.client.intake)
	var presence sync.WaitGroup
	presence.Go(func() {
		repeat(staying, g.client.observer.reporter(g.resource.String()), func() error {
			if err := await(staying, session.ctx.Done()); err != nil {
				return err
			}
			next, err := g.register(staying, value)
			if err == nil {
				session = next
			}
			return err
		})
		session.discard(context.Background())
	})
	return membership(func() {
		cancel()
		presence.Wait()
	}), nil
}

// register joins the group using a dedicated session. We leave the group by closing that session,
// so a delayed request can't add us back.
func (g *Group) register(ctx context.Context, value string) (*session, error) {
	ctx, cancel := g.client.callContext(ctx)
	defer cancel()
	s := g.client.newSession()
	body := valueBody(value)
	body["ends_session"] = true // so we notice if an operator removes us
	if _, err := s.do(ctx, g.resource.request("PUT", "/members/"+s.id, body)); err != nil {
		s.discard(ctx)
		return nil, err
	}
	return s, nil
}

// Members returns the group's current members.
func (g *Group) Members(ctx context.Context) ([]Holder, error) {
	var state struct{ Members []Holder }
	err := g.client.call(ctx, g.resource.request("GET", "", nil), &state)
	return state.Members, err
}

// Observe yields the full member list, and then yields it again on every change. It stops under the
// same conditions as [Client.Events].
func (g *Group) Observe(ctx context.Context) iter.Seq2[[]Holder, error] {
	r := g.resource.request("GET", "/events", nil)
	r.header = http.Header{"Quorate-Members": {"changes"}}
	return func(yield func([]Holder, error) bool) {
		watchStream(ctx, g.client, r, new(roster).decode)(yield)
	}
}

// roster is an observer's copy of a group. It outlives a connection, since a resumed stream doesn't
// repeat the list.
type roster []groupMember

type groupMember struct {
	holder         Holder
	createRevision int64
}

func (m *groupMember) UnmarshalJSON(data []byte) (err error) {
	var document holderDocument
	if err = decodeJSON(data, &document); err == nil {
		m.createRevision = document.CreateRevision
		m.holder, err = document.holder()
	}
	return err
}

func (m groupMember) is(other groupMember) bool {
	return m.createRevision == other.createRevision && m.holder.Session == other.holder.Session
}

// decode applies an event, and returns a copy of the resulting list for the application to keep.
func (r *roster) decode(event Event) (lists [][]Holder, err error) {
	var member groupMember
	switch event.Name {
	case "members":
		var group struct{ Members roster }
		err = decodeJSON(event.Data, &group)
		*r = group.Members
	case "joined":
		err = decodeJSON(event.Data, &member)
		*r = append(*r, member)
	case "left":
		err = decodeJSON(event.Data, &member)
		*r = slices.DeleteFunc(*r, member.is)
	default:
		return nil, nil
	}
	holders := make([]Holder, len(*r))
	for i, each := range *r {
		holders[i] = each.holder
	}
	return [][]Holder{holders}, err
}
