// A stand-in for an embedding model: one dimension for each distinct word.
export const DIMENSIONS = 32;
const words = [];

function embed(text) {
  const vector = new Array(DIMENSIONS).fill(0);
  for (const word of text.split(" ")) {
    if (!words.includes(word)) words.push(word);
    vector[words.indexOf(word)] = 1;
  }
  return vector;
}

export const embeddings = {
  embedQuery: async (text) => embed(text),
  embedDocuments: async (texts) => texts.map(embed),
};
