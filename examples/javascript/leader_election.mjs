// Stands for election, and tells who leads: node leader_election.mjs NAME VALUE
//
// VALUE is what others shall know of the leader, such as its address. Start it
// several times, then end the one that leads.
import { call } from "./client.mjs";
import { events } from "./events.mjs";
import { openSession } from "./session.mjs";

const [name, value] = process.argv.slice(2);
const { id, signal, end } = await openSession("leader_election.mjs");
try {
  await call(
    "PUT",
    `/v1/elections/${name}/candidates/${id}`,
    { value },
    signal,
  );
  for await (const [event, data] of events(
    `/v1/elections/${name}/events`,
    signal,
  )) {
    if (event === "leader")
      console.log(
        `${data.session === id ? "this one" : data.value} leads with token ${data.token}`,
      );
    if (event === "no-leader") console.log("nobody leads");
  }
  console.error(signal.reason.message); // A leader that is cut off does not know that another one leads: it stops.
} finally {
  await end();
}
