// Tests what the client does after a failed attempt, using the table that all the SDKs share.

const { columns, actions, routes } = require("../../tests/decisions.json");
const { decide } = require("../dist/transport/decision.js");

test("decisions match the shared table", () => {
  let inputs = [{}];
  for (const [column, values] of Object.entries(columns)) {
    inputs = inputs.flatMap((input) =>
      values.map((value) => ({ ...input, [column]: value })),
    );
  }
  for (const input of inputs) {
    const matches = (row) =>
      Object.entries(input).every(
        ([column, value]) => row[column]?.includes(value) ?? true,
      );
    const { kind, phase, result, has_session } = input;
    const [action, route] = decide(kind, phase, result, has_session);
    expect({ input, actions: [action], routes: [route] }).toEqual({
      input,
      actions: actions.filter(matches).map((row) => row.action),
      routes: routes.filter(matches).map((row) => row.route),
    });
  }
});
