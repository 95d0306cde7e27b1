// Prints a message that has passed through a broker inside this process.

import { Broker } from 'carillon';

const broker = await Broker.start();
const { pub, sub } = broker.client();
const message = new Promise((resolve) => sub.on('message', (_channel, text) => resolve(text)));
await sub.subscribe('news');
await pub.publish('news', 'hello');
console.log(await message);
await broker.close();
