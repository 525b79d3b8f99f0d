/** The client of a Quorate cluster. Start at {@link quorate.Quorate}. */
package quorate;
