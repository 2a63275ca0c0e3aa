package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"trivet/client"
)

// What is kept, all of it in the cluster:
//
//	carts/<cart>      a Cart, as JSON
//	orders/<number>   an Order, as JSON
//	limits/<item>     how much of an item a cart may hold, a number
//	next-order        the number of the last order, a counter
//	requests/<key>    the result of a recent request, by its Idempotency-Key
const (
	cartPrefix  = "carts/"
	orderPrefix = "orders/"
	limitPrefix = "limits/"
	orderNumber = "next-order"

	requestPrefix = "requests/"
)

// Cart holds the quantity of each item that a customer has selected.
type Cart struct {
	Items map[string]int `json:"items"`
	// Writer and Token identify the instance and ownership of the last write, for checking the history.
	Writer string `json:"writer,omitempty"`
	Token  uint64 `json:"token,omitempty"`
}

// shown is the cart as callers see it.
func (c Cart) shown() Cart {
	if c.Items == nil {
		return Cart{Items: map[string]int{}}
	}
	return Cart{Items: c.Items}
}

// Order is a cart that was checked out.
type Order struct {
	Number int64          `json:"number"`
	Cart   string         `json:"cart"`
	Items  map[string]int `json:"items"`
}

const maxQuantity = 1000

// service handles requests. It has nothing that another instance would miss.
type service struct {
	store  *client.Client
	carts  client.View[Cart]
	limits *limits
	// owned is the carts that this instance owns, where it is in a pool.
	owned *owned
	// stopping is closed when the instance should get no more requests.
	stopping <-chan struct{}
}

func newService(store *client.Client, stopping <-chan struct{}) *service {
	return &service{store, client.JSON[Cart](store, cartPrefix), newLimits(store), newOwned(), stopping}
}

func (s *service) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /carts/{cart}", s.getCart)
	mux.HandleFunc("PUT /carts/{cart}/items/{item}", s.setQuantity)
	mux.HandleFunc("POST /carts/{cart}/items/{item}", s.addQuantity)
	mux.HandleFunc("DELETE /carts/{cart}/items/{item}", s.deleteItem)
	mux.HandleFunc("POST /carts/{cart}/checkout", s.checkout)
	mux.HandleFunc("GET /orders/{number}", s.getOrder)
	mux.HandleFunc("PUT /limits/{item}", s.setLimit)
	mux.HandleFunc("GET /healthz", s.healthz)
	return mux
}

func (s *service) getCart(w http.ResponseWriter, r *http.Request) {
	load := func() (Cart, error) { return s.load(r.Context(), r.PathValue("cart")) }
	if own := client.OwnershipOf(r.Context()); own != nil {
		cart, err := s.owned.get(own, r.PathValue("cart"), load)
		reply(w, cart, err)
		return
	}
	cart, err := load()
	reply(w, cart, err)
}

// setQuantity sets how many of the item there are: ?quantity=3.
func (s *service) setQuantity(w http.ResponseWriter, r *http.Request) {
	quantity, err := strconv.Atoi(r.URL.Query().Get("quantity"))
	if err != nil {
		fail(w, http.StatusBadRequest, "quantity is required, as in ?quantity=3")
		return
	}
	s.change(w, r, func(int) int { return quantity })
}

// addQuantity adds to how many there are, or takes away: ?add=-1.
func (s *service) addQuantity(w http.ResponseWriter, r *http.Request) {
	add, err := strconv.Atoi(r.URL.Query().Get("add"))
	if err != nil || add < -maxQuantity || add > maxQuantity {
		fail(w, http.StatusBadRequest, fmt.Sprintf("add must be between %d and %d, as in ?add=1", -maxQuantity, maxQuantity))
		return
	}
	s.change(w, r, func(had int) int { return had + add })
}

func (s *service) deleteItem(w http.ResponseWriter, r *http.Request) {
	s.change(w, r, func(int) int { return 0 })
}

// change changes the quantity of the item that the request names, and replies with the cart as it is then.
//
// Two instances may do this to one cart at the same time. The transaction commits only if the cart is still at the
// revision that was read. Of two such commits, one succeeds, and the other starts again, so no change is lost.
func (s *service) change(w http.ResponseWriter, r *http.Request, to func(had int) int) {
	item := r.PathValue("item")
	most, err := s.limits.of(r.Context(), item)
	if err != nil {
		reply(w, nil, err)
		return
	}
	change := func(cart *Cart, _ bool) error {
		if own := client.OwnershipOf(r.Context()); own != nil {
			cart.Writer, cart.Token = s.owned.instance, own.Token()
		}
		if cart.Items == nil {
			cart.Items = map[string]int{}
		}
		switch n := to(cart.Items[item]); {
		case n < 0 || (n > most && n > cart.Items[item]):
			return quantityError(fmt.Sprintf("the quantity would be %d, and may be 0 to %d", n, most))
		case n == 0:
			delete(cart.Items, item)
		default:
			cart.Items[item] = n
		}
		return nil
	}
	cart, err := changeOnce(s, r, func(tx *client.Tx) (Cart, error) {
		cart, err := s.carts.In(tx).Update(r.PathValue("cart"), change)
		return cart.shown(), err
	})
	reply(w, cart, err)
}

// changeOnce runs a transaction that changes the request's cart. If the request has an Idempotency-Key, a retry at any
// instance gets the result of the first attempt.
func changeOnce[T any](s *service, r *http.Request, f func(*client.Tx) (T, error)) (T, error) {
	var guards []client.WriteOption
	if own := client.OwnershipOf(r.Context()); own != nil {
		// The guard rejects the write of an instance that has lost the cart, for example while it was paused.
		guards = append(guards, own.Guard())
		defer s.owned.forget(own, r.PathValue("cart"))
	}
	once := client.Once{Prefix: requestPrefix, Key: r.Header.Get("Idempotency-Key"), Request: r.Method + " " + r.URL.RequestURI()}
	return client.UpdateOnce(r.Context(), s.store, once, f, guards...)
}

// quantityError is a change that a cart does not allow.
type quantityError string

func (e quantityError) Error() string { return string(e) }

// load returns a cart, which is empty if it does not exist. The read is linearizable: it sees what any instance has
// acknowledged to its caller.
func (s *service) load(ctx context.Context, name string) (Cart, error) {
	doc, err := s.carts.Get(ctx, name)
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	return doc.Value.shown(), err
}

var errEmptyCart = errors.New("the cart is empty")

// checkout turns the cart into an order. One transaction creates the order and deletes the cart.
//
// The number comes from a counter that all instances share. It is taken outside the transaction, so that checkouts do
// not conflict. A checkout that fails therefore leaves a gap, but no number is used twice.
func (s *service) checkout(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("cart")
	var number int64
	order, err := changeOnce(s, r, func(tx *client.Tx) (Order, error) {
		cart, err := s.carts.In(tx).Get(name)
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			return Order{}, err
		}
		if len(cart.Value.Items) == 0 {
			return Order{}, errEmptyCart
		}
		if number == 0 {
			if number, err = s.store.Add(r.Context(), orderNumber, 1); err != nil {
				return Order{}, fmt.Errorf("%w: no order number: %v", client.ErrUnavailable, err) // nothing was ordered
			}
		}
		order := Order{Number: number, Cart: name, Items: cart.Value.Items}
		orders := client.JSON[Order](s.store, orderPrefix)
		return order, tx.Do(orders.OpPut(strconv.FormatInt(number, 10), order), client.OpDelete(cartPrefix+name))
	})
	switch {
	case err == nil:
		w.Header().Set("Location", "/orders/"+strconv.FormatInt(order.Number, 10))
	case errors.Is(err, client.ErrUnknown): // the caller can look there to find out
		w.Header().Set("Location", "/orders/"+strconv.FormatInt(number, 10))
	}
	reply(w, order, err)
}

func (s *service) getOrder(w http.ResponseWriter, r *http.Request) {
	item, err := s.store.Get(r.Context(), orderPrefix+r.PathValue("number"))
	reply(w, json.RawMessage(item.Value), err)
}

// healthz says whether this instance should get requests. It does not ask the
// cluster: were that away, taking every instance out of service would help nobody.
func (s *service) healthz(w http.ResponseWriter, _ *http.Request) {
	select {
	case <-s.stopping:
		fail(w, http.StatusServiceUnavailable, "stopping")
	default:
		reply(w, map[string]bool{"ok": true}, nil)
	}
}

// reply writes v, or what err means to the caller of this service.
func reply(w http.ResponseWriter, v any, err error) {
	var refused quantityError
	switch {
	case errors.As(err, &refused):
		fail(w, http.StatusUnprocessableEntity, refused.Error())
	case errors.Is(err, errEmptyCart):
		fail(w, http.StatusConflict, errEmptyCart.Error())
	case errors.Is(err, client.ErrIdempotencyKeyReused):
		fail(w, http.StatusUnprocessableEntity, "the Idempotency-Key belongs to a different request")
	case err == nil:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(v)
	case errors.Is(err, client.ErrGuardFailed):
		w.Header().Set("Retry-After", "1")
		fail(w, http.StatusServiceUnavailable, "another instance has the cart now: try again, with the same Idempotency-Key")
	case errors.Is(err, client.ErrNotFound):
		fail(w, http.StatusNotFound, "not found")
	case errors.Is(err, client.ErrBadRequest), errors.Is(err, client.ErrTooLarge):
		fail(w, http.StatusBadRequest, err.Error())
	case errors.Is(err, client.ErrUnknown):
		// A retry is safe only with an Idempotency-Key, which the caller must have sent with this attempt too.
		fail(w, http.StatusGatewayTimeout, "it may have been done, look before trying again without an Idempotency-Key: "+err.Error())
	case errors.Is(err, client.ErrUnavailable):
		w.Header().Set("Retry-After", "1")
		// This attempt did nothing, but a balancer may have sent an earlier one to another instance.
		fail(w, http.StatusServiceUnavailable, "try again, with the same Idempotency-Key: "+err.Error())
	default:
		fail(w, http.StatusInternalServerError, err.Error())
	}
}

func fail(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(map[string]string{"error": text})
}
